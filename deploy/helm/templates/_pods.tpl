{{- /* The fields of a pod's spec that choose its node. The argument is the `Values`. */ -}}
{{- define "littlehorse.scheduling" -}}
{{- range $field, $value := pick . "nodeSelector" "tolerations" "priorityClassName" -}}
  {{- with $value -}}
    {{- dict $field . | toYaml | nindent 6 -}}
  {{- end -}}
{{- end -}}
{{- end -}}
