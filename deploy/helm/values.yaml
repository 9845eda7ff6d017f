# Settings of `helm install NAME deploy/helm`. docs/operating/kubernetes.md describes the installation.

# Prefix of all objects, and name of the service for clients.
name: littlehorse
# Built from deploy/Containerfile.
image: littlehorse-engine
# At least 3, because a new cluster waits for its first three servers. An odd number: a fourth server
# tolerates no further failure.
replicas: 3
# Secret with tls.crt, tls.key and ca.crt, valid for the service and for each pod: NAME-0.NAME-servers and so on.
tlsSecret: littlehorse-tls
cpu: "1"
memoryRequest: 1Gi
# The server uses half of it by default.
memoryLimit: 2Gi
# Fixed once the volumes exist.
dataSize: 20Gi
backupSize: 60Gi
