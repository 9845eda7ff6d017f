# Settings of `helm install NAME deploy/helm`. docs/operating/kubernetes.md describes the installation.
# Python workflows: give deployments and workers one LHC_CODE_KEY, but never the server ("Stored code" in SECURITY.md).

# Prefix of all objects, and name of the service for clients. Empty = the name of the release.
name: ""
# The names at which workers reach the pods, for which the certificate must be valid.
#   qualified: NAME-0.NAME-servers.NAMESPACE.svc, from every namespace
#   short: NAME-0.NAME-servers, from this namespace only
# Empty = qualified, or what an installed release has.
podNames: ""
# The label lh_cluster_id of all metrics. Empty = NAME.NAMESPACE, or what an installed release has.
clusterId: ""
# Built from deploy/Containerfile.
image: littlehorse-engine
# For a private registry, e.g. [{name: registry-login}].
imagePullSecrets: []
# At least 3, because a new cluster waits for its first three servers. Without `copies`, choose 3 or 5.
# An upgrade keeps the present number unless you change this one, and never lowers it.
replicas: 3
# How many servers store each shard: 3 or 5. With 0, all of them do, so further servers add no capacity.
# Once the cluster has a number, only `lh cluster set copies` changes it.
copies: 0
# The minimum number of shards. 0 = one for each thread of the servers.
shards: 0
# Spreads the pods, and the copies of each shard, over the zones of the nodes. Needs Kubernetes 1.35.
zones: false
# Secret with tls.crt, tls.key and ca.crt, valid for the service and for each pod.
tlsSecret: littlehorse-tls
# Secret whose entry `keys` encrypts the data and the backups: docs/security/encryption.md. Empty = no encryption.
encryptionSecret: ""
# Principals that each start makes admins. The pods call each other, so the common name of tls.crt must be among them.
admins: [server]
cpu: "1"
memoryRequest: 1Gi
# The server uses up to half of it by default.
memoryLimit: 2Gi
# Fixed once the volumes exist, so an upgrade keeps them. An empty class is the default one of the cluster.
storageClass: ""
dataSize: 20Gi
backupSize: 60Gi
# As in a pod's spec. The dashboard's pod gets them too.
nodeSelector: {}
tolerations: []
priorityClassName: ""
# Of the servers. They also prefer separate nodes, unless this has a `podAntiAffinity`.
affinity: {}
# Further settings of the servers, e.g. [{name: LHS_LOG_FORMAT, value: json}]. An item may have `valueFrom` instead.
extraEnv: []
# The dashboard, the inbox and the HTTP API behind an Ingress: docs/operating/web.md.
web:
  # The address in browsers, such as https://flows.example.com/. Empty = no Ingress.
  url: ""
  # The OpenID provider, and the dashboard's client id there.
  issuer: ""
  clientId: ""
  # Name of a secret with the key client-secret, if the provider has issued one.
  clientSecret: ""
  # Empty = the defaults of --dashboard-scopes, --oauth-user-claim and --oauth-groups-claims.
  scopes: ""
  userClaim: ""
  groupsClaims: []
  # Audiences of the tokens of programs, besides clientId.
  audiences: []
  # Empty = the default class of the cluster, and the default certificate of its controller.
  ingressClass: ""
  ingressTlsSecret: ""
  ingressAnnotations: {}
  # With more than one, the controller must send each browser to the same pod.
  replicas: 1
  memoryLimit: 1Gi
