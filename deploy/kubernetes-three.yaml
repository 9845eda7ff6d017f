# Three servers, of which one may fail: kubectl apply -f deploy/kubernetes-three.yaml
# First: kubectl create secret generic littlehorse-tls --from-file=tls.crt --from-file=tls.key --from-file=ca.crt
# tls.crt must be valid for littlehorse, littlehorse-0.littlehorse-servers, littlehorse-1.littlehorse-servers and
# littlehorse-2.littlehorse-servers, for servers and for clients: docs/operating/kubernetes.md has an example. The
# servers also use it as clients when they join, so the principal of its common name must stay an admin.
# Clients need a certificate of that authority (LHC_API_PROTOCOL=TLS, LHC_CA_CERT, LHC_CLIENT_CERT, LHC_CLIENT_KEY).
# All of them have all permissions until you restrict them: see SECURITY.md.
# Python workflows: give deployments and workers one LHC_CODE_KEY, but never the server ("Stored code" in SECURITY.md).
# Generated from deploy/helm by tools/render_chart.py.
# Only servers may connect to the peer port. Networks that ignore policies still have the certificates.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: littlehorse-servers
spec:
  podSelector:
    matchLabels:
      app: "littlehorse"
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app: "littlehorse"
      ports:
        - port: peers
    - ports:
        - port: grpc
        - port: health
---
# One server at a time may be stopped for maintenance of the nodes.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "littlehorse"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: "littlehorse"
---
# Without appProtocol, a service mesh would take the encrypted port for plain gRPC because of its name.
apiVersion: v1
kind: Service
metadata:
  name: "littlehorse"
spec:
  selector:
    app: "littlehorse"
  ports:
    - name: grpc
      port: 2023
      appProtocol: tls
    - name: health
      port: 1822
---
# DNS names of the servers, which they need before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: littlehorse-servers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: "littlehorse"
  ports:
    - name: grpc
      port: 2023
      appProtocol: tls
    - name: peers
      port: 2030
      appProtocol: tcp
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "littlehorse"
  annotations:
    # The value of the chart, by which the next upgrade tells whether it has changed.
    littlehorse-engine/replicas: "3"
spec:
  serviceName: littlehorse-servers
  replicas: 3
  # After all servers have stopped, none becomes ready without another one. Updates still restart one pod at a time, and
  # wait until it is ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: "littlehorse"
  template:
    metadata:
      labels:
        app: "littlehorse"
        # The alert for a dead server selects this label.
        app.kubernetes.io/name: littlehorse-engine
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "1822"
    spec:
      # Longer than LHS_DRAIN_SECONDS and the last flush.
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app: "littlehorse"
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
          image: "littlehorse-engine"
          env:
            - name: NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: LHS_CLUSTER_ID
              value: "cluster1"
            - name: LHS_LISTEN
              value: 0.0.0.0:2023
            # For Prometheus, without a login. Metrics have the names of workflows and tasks, but no values.
            - name: LHS_HEALTH
              value: 0.0.0.0:1822
            - name: LHS_ADVERTISE
              value: $(NAME).littlehorse-servers:2023
            # A pod with a new disk joins the servers that have data. If none of these three has any, the first one begins
            # a cluster. Further replicas join them.
            - name: LHS_SERVERS
              value: >-
                littlehorse-0.littlehorse-servers:2023,
                littlehorse-1.littlehorse-servers:2023,
                littlehorse-2.littlehorse-servers:2023
            # The common name of the pods' certificate. Other callers have no rights until an admin grants some.
            - name: LHS_ADMIN
              value: server
            - name: LHS_TLS_CERT
              value: /tls/tls.crt
            - name: LHS_TLS_KEY
              value: /tls/tls.key
            - name: LHS_CLIENT_CA
              value: /tls/ca.crt
            # For `kubectl exec POD -- lh ...`: the certificate is valid for this name, and not for localhost.
            - name: LHC_API_HOST
              value: $(NAME).littlehorse-servers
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
              value: $(NAME).littlehorse-servers:2030
            - name: LHS_PEER_CERT
              value: /tls/tls.crt
            - name: LHS_PEER_KEY
              value: /tls/tls.key
            - name: LHS_PEER_CA
              value: /tls/ca.crt
            - name: LHS_DATA_DIR
              value: /data/lh
          ports:
            - name: grpc
              containerPort: 2023
            - name: peers
              containerPort: 2030
            - name: health
              containerPort: 1822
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
            # For `lh backups create`, which one of the servers writes.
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
            secretName: "littlehorse-tls"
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
