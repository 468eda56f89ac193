image:
  # Ottla is on no public registry: push the image to yours, or load it into the nodes.
  repository: ottla
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of pods. Each is a broker, and its node id is its ordinal. Before you lower it, empty the
# highest brokers as docs/containers.md says.
replicas: 3
# The first so many pods are also the voters of the KRaft quorum. It can be raised later, but not lowered.
controllers: 3
# If this is empty, the cluster generates its id and keeps it on the volumes.
clusterId: ""
clusterDomain: cluster.local

# More keys of server.properties, such as `log.retention.hours: 72`. A change restarts the pods one by one.
# They become an annotation of the pods, so give a password by `env` with a secretKeyRef instead.
config: {}

storage:
  # docs/containers.md has the steps to enlarge the volumes later.
  size: 20Gi
  # The default is the default storage class.
  className: ""

tls:
  # A secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. It switches TLS on for all listeners. The certificate
  # needs the names SERVICE.NAMESPACE.svc.cluster.local and *.SERVICE.NAMESPACE.svc.cluster.local, for serverAuth and clientAuth.
  secretName: ""

sasl:
  # A secret whose keys are user names, and whose values are their passwords. It switches SASL and ACLs on for all listeners.
  # It must have the user `node`, as which the nodes authenticate to each other.
  secretName: ""
  # These users need no ACLs.
  superUsers: [admin]

# Before a pod stops, it waits at most this long until the cluster can do without it.
stopWaitSeconds: 300
# If this is true, the pods run no node and have no probes, so that commands such as `ottla quorum recover` can use the volumes.
# The cluster is down meanwhile.
repair: false

resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 1Gi

# The fields of the same names in a pod. Without an affinity, the pods prefer different Kubernetes nodes, and
# without topologySpreadConstraints different zones.
affinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
podAnnotations: {}
# On OpenShift the ids that are 1000 are left out.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
# More variables of the container, such as OTTLA_LOG.
env: []
