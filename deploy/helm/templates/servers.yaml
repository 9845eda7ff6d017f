{{- /*
An upgrade keeps the defaults with which the release was installed: another name would mean new, empty volumes, and the
certificate may lack other DNS names. Earlier charts called every release `littlehorse`.
*/ -}}
{{- $name := .Values.name | default .Release.Name -}}
{{- $installed := dict -}}
{{- $statefulSet := dict -}}
{{- $replicas := int .Values.replicas -}}
{{- range list $name (.Values.name | default "littlehorse") -}}
  {{- $found := lookup "apps/v1" "StatefulSet" $.Release.Namespace . -}}
  {{- if and (not $installed) (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $found) $.Release.Name) -}}
    {{- $name = . -}}
    {{- $statefulSet = $found -}}
    {{- /*
    `kubectl scale` may have changed the size. An upgrade keeps it unless the value `replicas` is new. The default may
    only mean that the earlier values were not repeated.
    */ -}}
    {{- $present := int $found.spec.replicas -}}
    {{- $earlier := int (dig "metadata" "annotations" "littlehorse-engine/replicas" "3" $found) -}}
    {{- if has $replicas (list $earlier 3) -}}
      {{- $replicas = $present -}}
    {{- else if lt $replicas $present -}}
      {{- fail (printf "%s has %d servers, so replicas=%d would stop some that still vote. Take each out with `lh cluster remove` and `kubectl scale` first, or set replicas=%d" . $present $replicas $present) -}}
    {{- end -}}
    {{- range (first $found.spec.template.spec.containers).env -}}
      {{- $_ := set $installed .name .value -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" $name) -}}
  {{- fail (printf "%s cannot be the name of a service: set the value `name`" $name) -}}
{{- end -}}
{{- $isQualified := or (not $installed) (contains ".svc:" (get $installed "LHS_ADVERTISE")) -}}
{{- if .Values.podNames -}}
  {{- $isQualified = eq .Values.podNames "qualified" -}}
{{- end -}}
{{- $domain := printf "%s-servers%s" $name (ternary (printf ".%s.svc" .Release.Namespace) "" $isQualified) -}}
{{- $clusterId := printf "%s.%s" $name .Release.Namespace -}}
{{- if $installed -}}
  {{- $clusterId = get $installed "LHS_CLUSTER_ID" | default "cluster1" -}}
{{- end -}}
{{- /* With `helm upgrade --reuse-values`, the values of an earlier chart have no `web`. */ -}}
{{- $web := .Values.web | default dict -}}
{{- if gt (int .Values.copies) $replicas -}}
  {{- fail (printf "%d servers cannot store %d copies: raise the value `replicas`" $replicas (int .Values.copies)) -}}
{{- end -}}
{{- if and .Values.zones (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version) -}}
  {{- fail "the value `zones` needs Kubernetes 1.35, which tells each pod the zone of its node" -}}
{{- end -}}
# Without appProtocol, a service mesh would take the encrypted port for plain gRPC because of its name.
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $name }}
spec:
  selector:
    app: {{ quote $name }}
  ports:
    - name: grpc
      port: 2023
      appProtocol: tls
    - name: health
      port: 1822
    {{- if $web.url }}
    - name: tokens
      port: 2024
      appProtocol: tls
    {{- end }}
---
# DNS names of the servers, which they need before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-servers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: {{ quote $name }}
  ports:
    - name: grpc
      port: 2023
      appProtocol: tls
    - name: peers
      port: 2030
      appProtocol: tcp
---
# Only servers may connect to the peer port. Networks that ignore policies still have the certificates.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-servers
spec:
  podSelector:
    matchLabels:
      app: {{ quote $name }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app: {{ quote $name }}
      ports:
        - port: peers
    - ports:
        - port: grpc
        - port: health
        {{- if $web.url }}
        - port: tokens
        {{- end }}
---
# One server at a time may be stopped for maintenance of the nodes.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote $name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: {{ quote $name }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  annotations:
    # The value of the chart, by which the next upgrade tells whether it has changed.
    littlehorse-engine/replicas: {{ quote .Values.replicas }}
spec:
  serviceName: {{ $name }}-servers
  replicas: {{ $replicas }}
  # After all servers have stopped, none becomes ready without another one. Updates still restart one pod at a time, and
  # wait until it is ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: {{ quote $name }}
  template:
    metadata:
      labels:
        app: {{ quote $name }}
        # The alert for a dead server selects this label.
        app.kubernetes.io/name: littlehorse-engine
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "1822"
    spec:
      # Longer than LHS_DRAIN_SECONDS and the last flush.
      terminationGracePeriodSeconds: 60
      {{- include "littlehorse.scheduling" .Values }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if not .Values.affinity.podAntiAffinity }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app: {{ quote $name }}
        {{- end }}
      {{- if .Values.zones }}
      # Only a preference, because a pod must stay in the zone of its volume.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: {{ quote $name }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
        fsGroup: 10001
        # By default, each start would open all files of the volumes to the group.
        fsGroupChangePolicy: OnRootMismatch
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: server
          image: {{ quote .Values.image }}
          env:
            - name: NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: LHS_CLUSTER_ID
              value: {{ .Values.clusterId | default $clusterId | quote }}
            - name: LHS_LISTEN
              value: 0.0.0.0:2023
            # For Prometheus, without a login. Metrics have the names of workflows and tasks, but no values.
            - name: LHS_HEALTH
              value: 0.0.0.0:1822
            - name: LHS_ADVERTISE
              value: $(NAME).{{ $domain }}:2023
            # A pod with a new disk joins the servers that have data. If none of these three has any, the first one begins
            # a cluster. Further replicas join them.
            - name: LHS_SERVERS
              value: >-
                {{ $name }}-0.{{ $domain }}:2023,
                {{ $name }}-1.{{ $domain }}:2023,
                {{ $name }}-2.{{ $domain }}:2023
            {{- with .Values.copies }}
            - name: LHS_COPIES
              value: {{ quote . }}
            {{- end }}
            {{- with .Values.shards }}
            - name: LHS_SHARDS
              value: {{ quote . }}
            {{- end }}
            {{- if .Values.zones }}
            - name: LHS_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            {{- end }}
            - name: LHS_ADMIN
              value: {{ .Values.admins | default (list "server") | join "," | quote }}
            {{- if $web.url }}
            # Port 2023 still identifies callers by certificate, and port 2024 by token.
            - name: LHS_LISTENERS
              value: CERTIFICATES:2023,TOKENS:2024
            - name: LHS_LISTENERS_PROTOCOL_MAP
              value: CERTIFICATES:MTLS,TOKENS:TLS
            - name: LHS_LISTENERS_AUTHENTICATION_MAP
              value: CERTIFICATES:MTLS,TOKENS:OAUTH
            - name: LHS_ADVERTISED_LISTENERS
              value: CERTIFICATES://$(NAME).{{ $domain }}:2023,TOKENS://$(NAME).{{ $domain }}:2024
            - name: LHS_LISTENER_CERTIFICATES_CERT
              value: /tls/tls.crt
            - name: LHS_LISTENER_CERTIFICATES_KEY
              value: /tls/tls.key
            - name: LHS_LISTENER_TOKENS_CERT
              value: /tls/tls.crt
            - name: LHS_LISTENER_TOKENS_KEY
              value: /tls/tls.key
            - name: LHS_OAUTH_ISSUER
              value: {{ quote $web.issuer }}
            - name: LHS_OAUTH_AUDIENCE
              value: {{ prepend ($web.audiences | default list) $web.clientId | join "," | quote }}
            {{- with $web.userClaim }}
            - name: LHS_OAUTH_USER_CLAIM
              value: {{ quote . }}
            {{- end }}
            {{- with $web.groupsClaims }}
            - name: LHS_OAUTH_GROUPS_CLAIMS
              value: {{ join "," . | quote }}
            {{- end }}
            # The dashboard has a pod of its own. Links in notifications lead there.
            - name: LHS_DASHBOARD
              value: "off"
            - name: LHS_DASHBOARD_URL
              value: {{ quote $web.url }}
            {{- else }}
            - name: LHS_TLS_CERT
              value: /tls/tls.crt
            - name: LHS_TLS_KEY
              value: /tls/tls.key
            {{- end }}
            - name: LHS_CLIENT_CA
              value: /tls/ca.crt
            # For `kubectl exec POD -- lh ...`: the certificate is valid for this name, and not for localhost.
            - name: LHC_API_HOST
              value: $(NAME).{{ $domain }}
            - name: LHC_API_PROTOCOL
              value: TLS
            - name: LHC_CA_CERT
              value: /tls/ca.crt
            - name: LHC_CLIENT_CERT
              value: /tls/tls.crt
            - name: LHC_CLIENT_KEY
              value: /tls/tls.key
            - name: LHS_PEER_LISTEN
              value: 0.0.0.0:2030
            # Pods get new addresses, but keep their names.
            - name: LHS_PEER_ADVERTISE
              value: $(NAME).{{ $domain }}:2030
            - name: LHS_PEER_CERT
              value: /tls/tls.crt
            - name: LHS_PEER_KEY
              value: /tls/tls.key
            - name: LHS_PEER_CA
              value: /tls/ca.crt
            - name: LHS_DATA_DIR
              value: /data/lh
            {{- if .Values.encryptionSecret }}
            - name: LHS_ENCRYPTION_KEY_FILE
              value: /encryption/keys
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: grpc
              containerPort: 2023
            - name: peers
              containerPort: 2030
            - name: health
              containerPort: 1822
            {{- if $web.url }}
            - name: tokens
              containerPort: 2024
            {{- end }}
          # The port is open from the beginning, also while a new server copies the data of another one.
          startupProbe:
            httpGet:
              path: /liveness
              port: health
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 24
          livenessProbe:
            httpGet:
              path: /liveness
              port: health
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readiness
              port: health
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests:
              cpu: "{{ .Values.cpu }}"
              memory: {{ .Values.memoryRequest }}
            limits:
              memory: {{ .Values.memoryLimit }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data/lh
            # For `lh backups create`, which one of the servers writes.
            - name: backups
              mountPath: /backups
            # Scratch space for checking copies of the data.
            - name: scratch
              mountPath: /tmp
            - name: tls
              mountPath: /tls
              readOnly: true
            {{- if .Values.encryptionSecret }}
            - name: encryption
              mountPath: /encryption
              readOnly: true
            {{- end }}
      volumes:
        - name: scratch
          emptyDir: {}
        - name: tls
          secret:
            secretName: {{ quote .Values.tlsSecret }}
        {{- with .Values.encryptionSecret }}
        - name: encryption
          secret:
            secretName: {{ quote . }}
        {{- end }}
  volumeClaimTemplates:
    {{- $claim := dict "Values" .Values "installed" $statefulSet }}
    {{- include "littlehorse.claim" (merge (dict "name" "data" "sizeValue" "dataSize" "default" "20Gi") $claim) | nindent 4 }}
    {{- include "littlehorse.claim" (merge (dict "name" "backups" "sizeValue" "backupSize" "default" "60Gi") $claim) | nindent 4 }}
{{- /*
`helm rollback` applies an old manifest as it is, with its number of servers. So each revision has an immutable ConfigMap
for every smaller size, and a hook that a rollback to this revision can create only if the cluster has not outgrown it.
Helm prints nothing but the name. `helm template` reaches no cluster and has no rollback, so its output lacks them.
*/}}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace "" }}
{{- range $size := untilStep 3 (add1 $replicas | int) 1 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-has-more-than-{{ $size }}-servers.to-continue-run-helm-rollback-without-a-revision
  {{- if eq $size $replicas }}
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-delete-policy: hook-succeeded
  {{- end }}
immutable: true
data:
  isOutgrown: {{ lt $size $replicas | quote }}
{{- end }}
{{- end }}
{{- if $web.url }}
---
{{ include "littlehorse.web" (dict "name" $name "Values" .Values) }}
{{- end }}
