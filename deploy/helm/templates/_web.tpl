{{- /* The dashboard, the inbox and the HTTP API. The argument has the `name` of the objects and the `Values`. */ -}}
{{- define "littlehorse.web" -}}
{{- $web := .Values.web -}}
{{- $url := urlParse $web.url -}}
{{- $host := regexReplaceAll ":[0-9]+$" $url.host "" | lower -}}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ .name }}-web
  {{- with $web.ingressAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $web.ingressClass }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - hosts: [{{ quote $host }}]
      {{- with $web.ingressTlsSecret }}
      secretName: {{ quote . }}
      {{- end }}
  rules:
    - host: {{ quote $host }}
      http:
        paths:
          - path: {{ trimSuffix "/" $url.path | default "/" | quote }}
            pathType: Prefix
            backend:
              service:
                name: {{ .name }}-web
                port:
                  name: http
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}-web
spec:
  selector:
    app: {{ .name }}-web
  ports:
    - name: http
      port: 8080
---
# Sessions are in the memory of the process. In a pod of its own, they outlast restarts of the servers.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .name }}-web
spec:
  replicas: {{ $web.replicas | default 1 }}
  selector:
    matchLabels:
      app: {{ .name }}-web
  template:
    metadata:
      labels:
        app: {{ .name }}-web
    spec:
      automountServiceAccountToken: false
      {{- include "littlehorse.scheduling" .Values }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: web
          image: {{ quote .Values.image }}
          command: [lh, dashboard]
          args:
            - --listen=0.0.0.0:8080
            - {{ printf "--url=%s" $web.url | quote }}
            - {{ printf "--issuer=%s" (required "web.url needs web.issuer" $web.issuer) | quote }}
            - {{ printf "--client-id=%s" (required "web.url needs web.clientId" $web.clientId) | quote }}
            {{- with $web.scopes }}
            - {{ printf "--scopes=%s" . | quote }}
            {{- end }}
          env:
            - name: LHC_API_HOST
              value: {{ quote .name }}
            - name: LHC_API_PORT
              value: "2024"
            - name: LHC_API_PROTOCOL
              value: TLS
            - name: LHC_CA_CERT
              value: /tls/ca.crt
            {{- with $web.clientSecret }}
            - name: LHS_DASHBOARD_CLIENT_SECRET
              valueFrom:
                secretKeyRef:
                  name: {{ quote . }}
                  key: client-secret
            {{- end }}
          ports:
            - name: http
              containerPort: 8080
          readinessProbe:
            tcpSocket:
              port: http
            periodSeconds: 5
          livenessProbe:
            httpGet:
              path: /
              port: http
              httpHeaders:
                - name: Host
                  value: localhost
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests:
              cpu: 100m
              memory: 128Mi
            limits:
              memory: {{ $web.memoryLimit | default "1Gi" }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: tls
              mountPath: /tls
              readOnly: true
      volumes:
        # Without the key of the servers, which has the rights of an admin.
        - name: tls
          secret:
            secretName: {{ quote .Values.tlsSecret }}
            items:
              - key: ca.crt
                path: ca.crt
{{- end -}}
