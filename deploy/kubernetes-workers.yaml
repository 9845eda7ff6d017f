# Workers for your program, in the namespace of the servers: kubectl apply -f deploy/kubernetes-workers.yaml
# Replace the image, which contains your program and this package, and the module `shop`. First create two secrets:
#   kubectl create secret generic littlehorse-worker-tls --from-file=tls.crt --from-file=tls.key --from-file=ca.crt
#   kubectl create secret generic littlehorse-code-key --from-literal=key="$LHC_CODE_KEY"
# The certificate is one for clients, and the key is the one with which you deploy ("Stored code" in SECURITY.md).
# docs/operating/workers.md describes the probes, the metrics and the scaling.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-workers
spec:
  # No `replicas`: applying the file again would undo what the autoscaler has set.
  selector:
    matchLabels:
      app: shop-workers
  template:
    metadata:
      labels:
        app: shop-workers
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "1823"
    spec:
      # A stopping worker waits for its tasks without retries (a timeout of 60 s by default), and then up to 300 s for
      # a server that takes their results. Raise this for longer timeouts. An idle worker stops at once.
      terminationGracePeriodSeconds: 400
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: worker
          image: registry.example.com/shop
          # A process uses one core at most. For larger pods, add --processes and raise the resources.
          command: [lh, work, shop, --health, "0.0.0.0:1823"]
          env:
            - name: LHC_API_HOST
              value: littlehorse
            - name: LHC_API_PROTOCOL
              value: TLS
            - name: LHC_CA_CERT
              value: /tls/ca.crt
            - name: LHC_CLIENT_CERT
              value: /tls/tls.crt
            - name: LHC_CLIENT_KEY
              value: /tls/tls.key
            - name: LHC_CODE_KEY
              valueFrom:
                secretKeyRef:
                  name: littlehorse-code-key
                  key: key
          ports:
            - name: health
              containerPort: 1823
          # It fails only if a restart helps, and not while the servers are down.
          livenessProbe:
            httpGet:
              path: /liveness
              port: health
            initialDelaySeconds: 10
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A rolling update stops an old worker only when a new one takes tasks.
          readinessProbe:
            httpGet:
              path: /readiness
              port: health
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests:
              cpu: "1"
              memory: 512Mi
            limits:
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: scratch
              mountPath: /tmp
            - name: tls
              mountPath: /tls
              readOnly: true
      volumes:
        - name: scratch
          emptyDir: {}
        - name: tls
          secret:
            secretName: littlehorse-worker-tls
---
# Scales by processor use. If your tasks mostly wait for other systems, use kubernetes-workers-keda.yaml instead.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: shop-workers
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: shop-workers
  minReplicas: 2
  maxReplicas: 10
  metrics:
    - type: Resource
      resource:
        name: cpu
        target:
          type: Utilization
          averageUtilization: 60
