# One server in a cluster: kubectl apply -f deploy/kubernetes.yaml
# First: kubectl create secret generic littlehorse-tls --from-file=tls.crt --from-file=tls.key --from-file=ca.crt
# tls.crt must be valid for the name littlehorse. Clients need a certificate of that authority (LHC_API_PROTOCOL=TLS,
# LHC_CA_CERT, LHC_CLIENT_CERT, LHC_CLIENT_KEY). All of them have all permissions until you restrict them: see SECURITY.md.
# Python workflows: give deployments and workers one LHC_CODE_KEY, but never the server ("Stored code" in SECURITY.md).
# The dashboard: `lh dashboard` on your machine, with the same settings
apiVersion: v1
kind: Service
metadata:
  name: littlehorse
spec:
  selector:
    app: littlehorse
  ports:
    - name: grpc
      port: 2023
      # Without this, a service mesh would take the encrypted port for plain gRPC because of its name.
      appProtocol: tls
    - name: health
      port: 1822
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: littlehorse
spec:
  serviceName: littlehorse
  # The data directory belongs to one process.
  replicas: 1
  selector:
    matchLabels:
      app: littlehorse
  template:
    metadata:
      labels:
        app: littlehorse
        # The alert for a dead server selects this label.
        app.kubernetes.io/name: littlehorse-engine
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "1822"
    spec:
      # Longer than LHS_DRAIN_SECONDS and the last flush.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
        fsGroup: 10001
        # By default, each start would open all files of the volumes to the group.
        fsGroupChangePolicy: OnRootMismatch
      containers:
        - name: server
          image: littlehorse-engine
          env:
            - name: LHS_LISTEN
              value: 0.0.0.0:2023
            # For Prometheus, without a login. Metrics have the names of workflows and tasks, but no values.
            - name: LHS_HEALTH
              value: 0.0.0.0:1822
            # The common name of the pods' certificate. Other callers have no rights until an admin grants some.
            - name: LHS_ADMIN
              value: server
            - name: LHS_TLS_CERT
              value: /tls/tls.crt
            - name: LHS_TLS_KEY
              value: /tls/tls.key
            - name: LHS_CLIENT_CA
              value: /tls/ca.crt
            - name: LHS_DATA_DIR
              value: /data/lh
            # For `kubectl exec littlehorse-0 -- lh backups create /backups/NAME`: lh uses the certificate of the server.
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
          ports:
            - name: grpc
              containerPort: 2023
            - name: health
              containerPort: 1822
          # The server is also alive during recovery, which may take minutes.
          livenessProbe:
            httpGet:
              path: /liveness
              port: health
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            initialDelaySeconds: 10
          readinessProbe:
            httpGet:
              path: /readiness
              port: health
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests:
              cpu: "1"
              memory: 1Gi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data/lh
            - name: backups
              mountPath: /backups
            # Scratch space for checking copies of the data.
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
            secretName: littlehorse-tls
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
    - metadata:
        name: backups
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 60Gi
