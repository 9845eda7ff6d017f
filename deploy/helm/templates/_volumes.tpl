{{- /* The bytes of a quantity. Kubernetes stores 1024Gi as 1Ti, so their texts cannot be compared. */ -}}
{{- define "littlehorse.bytes" -}}
{{- $unit := regexFind "[kKMGTPE]i?$" . -}}
{{- $bytes := trimSuffix $unit . | float64 -}}
{{- range until (get (dict "K" 1 "M" 2 "G" 3 "T" 4 "P" 5 "E" 6) (trunc 1 $unit | upper) | int) -}}
  {{- $bytes = mulf $bytes (ternary 1024 1000 (hasSuffix "i" $unit)) -}}
{{- end -}}
{{- printf "%.0f" $bytes -}}
{{- end -}}

{{- /*
A template of volume claims. Kubernetes refuses to change one, so an upgrade keeps that of the `installed` StatefulSet.
The value `sizeValue` may have its `default` only because the earlier values were not repeated.
*/ -}}
{{- define "littlehorse.claim" -}}
{{- $size := get .Values .sizeValue -}}
{{- $class := .Values.storageClass -}}
{{- range $claim := dig "spec" "volumeClaimTemplates" list .installed -}}
  {{- if eq $claim.metadata.name $.name -}}
    {{- $present := $claim.spec.resources.requests.storage -}}
    {{- if and (ne $size $.default) (ne (include "littlehorse.bytes" $size) (include "littlehorse.bytes" $present)) -}}
      {{- fail (printf "%s is %s and cannot become %s: leave the value out, and enlarge each claim with `kubectl edit pvc`" $.sizeValue $present $size) -}}
    {{- end -}}
    {{- $presentClass := $claim.spec.storageClassName | default "" -}}
    {{- if and $class (ne $class $presentClass) -}}
      {{- fail (printf "storageClass is %q and cannot become %q: leave the value out" $presentClass $class) -}}
    {{- end -}}
    {{- $size = $present -}}
    {{- $class = $presentClass -}}
  {{- end -}}
{{- end -}}
- metadata:
    name: {{ .name }}
  spec:
    accessModes: [ReadWriteOnce]
    {{- with $class }}
    storageClassName: {{ quote . }}
    {{- end }}
    resources:
      requests:
        storage: {{ $size }}
{{- end -}}
