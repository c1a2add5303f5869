# The values of the chart, with their defaults. docs/internals/deploy/kubernetes.md explains them.

image:
  # Build the image with scripts/deploy/Containerfile, and push it to a registry of yours.
  repository: localhost/verdict
  # If empty, the chart's appVersion.
  tag: ""
  # sha256:HEX. It decides which image runs, whatever the tag says.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of nodes. Further nodes join by themselves. Retire a member before you lower the number.
replicas: 3
# The first pods, which found the cluster together. Later pods find the cluster through them.
founders: 3
clusterDomain: cluster.local
# Whether the nodes listen on IPv6 as well as IPv4. A cluster with IPv6 alone needs it.
ipv6: false

# The account of the pods, for example for short-lived credentials of the store. If `name` is empty, the namespace's default.
serviceAccount:
  name: ""
  # Whether the chart makes the account, with these annotations.
  create: false
  annotations: {}

# A Secret with cluster-secret, operator-secret, api-key and metrics-key, each of at least 32 characters.
# If empty, the first install makes one. Name one if a tool renders the chart without the cluster, as Argo CD does.
existingSecret: ""

tls:
  # A Secret with tls.crt and tls.key for the HTTP port.
  existingSecret: ""
  # Without that Secret: whether the chart makes a certificate. If null, a new installation gets one, and an upgrade changes nothing.
  enabled: null

# Settings of the nodes, by section (docs/reference/settings.md). They override those of the chart.
# A list `keys` adds API keys to the chart's own.
settings: {}

storage:
  # To change it later, follow "Growing the volumes" in docs/internals/deploy/kubernetes.md.
  size: 20Gi
  # If empty, the default class.
  className: ""

# The node derives its budgets from the limits.
resources:
  requests: { cpu: 500m, memory: 1Gi }
  limits: { memory: 1Gi }

# The store of backups and of the archive (docs/internals/records/backups.md). Give `url` or `existingClaim`, or there is no backup.
backup:
  # s3://BUCKET/PREFIX
  url: ""
  endpoint: ""
  region: ""
  # A Secret with access-key and secret-key.
  existingSecret: ""
  # A claim with the access mode ReadWriteMany.
  existingClaim: ""
  intervalSeconds: 86400
  keep: 7
  # A Secret with `secret`, of at least 32 characters, that encrypts the keys of backups. Keep a copy: a restore needs it.
  # A store needs this, `keys.url`, or your own `existingSecret` at the top.
  encryptionSecret: ""
  # Another bucket at the same endpoint, for the keys of backups.
  keys:
    # s3://BUCKET/PREFIX
    url: ""
    # A Secret with access-key and secret-key.
    existingSecret: ""

# Valkey or Redis, for flows with `window_store: valkey` (docs/internals/regions/valkey.md).
valkey:
  # redis://HOST:PORT, or rediss://HOST:PORT for TLS
  addresses: []
  # A Secret with `password`.
  existingSecret: ""
  # A Secret with the `ca.crt` of the servers.
  caSecret: ""
  # A Secret with the `tls.crt` and `tls.key` of a client certificate.
  certSecret: ""

# A Job that begins a new cluster on one pod's volume, while no node runs (docs/internals/deploy/disaster.md).
# Give these values to `helm template` only: a release that has them runs no node, also after a rollback to it.
recovery:
  # "restore" reads a backup. "recover" continues from the volume's own state.
  command: ""
  pod: 0
  # The id of the backup. If empty, the newest.
  backup: ""

# Jobs around the restarts of an upgrade: checks, a backup and the freeze (docs/internals/deploy/upgrading.md).
upgrade:
  # "auto" runs them when the image changes. "always" is for tools that render the chart without the cluster. Or "never".
  hooks: auto
  # The URL at which the Jobs reach the nodes. If empty, that of the Service: SERVICE.NAMESPACE.svc.
  url: ""
  # With TLS: the file in its Secret with the certificate authority. If empty, the Jobs trust the public ones.
  ca: ca.crt

service:
  type: ClusterIP
  port: 7700
  annotations: {}

ingress:
  enabled: false
  className: ""
  host: ""
  # A Secret with the certificate of `host`.
  tlsSecret: ""
  # Whether the Ingress may do without it, because a load balancer ends TLS.
  plain: false
  annotations: {}

# A ServiceMonitor and alert rules for the Prometheus operator, and a ConfigMap with the dashboard for Grafana.
monitoring:
  enabled: false
  # Most rules cover all clusters that a Prometheus scrapes, so turn them off in a second release.
  rules: true
  dashboard: true
  interval: 30s
  # The labels by which your Prometheus selects ServiceMonitors and rules.
  labels: {}
  # With TLS. If empty, Prometheus expects ca.crt in the Secret, and the name SERVICE.NAMESPACE.svc in the certificate.
  tlsConfig: {}

# ScheduleAnyway prefers different zones and machines. DoNotSchedule requires an even spread over at least `minDomains` of them.
spread:
  zones: ScheduleAnyway
  machines: ScheduleAnyway
  minDomains: 3

# Set the three ids to null where the platform assigns them, as OpenShift does.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise each start opens the node's private files to the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
