# Two relays of one tenant, behind a load balancer. cluster/deploy/kubernetes/README.md says how they join, and makes the Secret `relays`.
apiVersion: v1
kind: ConfigMap
metadata:
  name: relays
  namespace: ledger
data:
  relay.toml: |
    data_dir = "/var/lib/proofline-relay/data"
    activated_tool_maps = true

    [listen]
    http  = "0.0.0.0:7460"
    hosts = ["relay.example.com", "relays.ledger.svc"]
    tls   = { certificate = "/etc/proofline-secrets/tls.pem", key = "/etc/proofline-secrets/tls.key" }

    [[tenant]]
    id      = "acme"
    profile = "/var/lib/proofline-relay/collector/profile.toml"
    # Give the tenant a retention too: proofline payload retention set 30
    content = "all"

    [[caller]]
    name      = "staff"
    tenant    = "acme"
    issuer    = "https://login.example.com"
    audience  = "proofline"
    client_id = "proofline"
    claims    = { groups = "engineering" }
    agents    = ["claude-code", "codex", "gemini-cli", "cursor", "vscode"]
  wait.sh: |
    # Keeps the pod from starting until a person has joined its relay to the ledger.
    set -eu
    trap 'exit 143' TERM

    # `proofline access join answer` would end with this container.
    has_joined() { [ -e collector/profile.toml ] && ! grep -qsx proofline /proc/[0-9]*/comm; }

    has_joined || echo "This volume holds no collector: see cluster/deploy/kubernetes/README.md."
    until has_joined; do sleep 1; done
  run.sh: |
    # Both relays need the tenant's keys, in files that only their user can read.
    set -eu
    install -D -m 600 -t collector/tenant-keys/acme /etc/proofline-secrets/digest.key /etc/proofline-secrets/pseudonym.key
    exec proofline-relay run --config /etc/proofline-relay/relay.toml
---
apiVersion: v1
kind: Service
metadata:
  name: relays
  namespace: ledger
spec:
  type: LoadBalancer
  # A session that changes its relay is judged more strictly. `Local` keeps the client's address, on which the affinity depends.
  sessionAffinity: ClientIP
  sessionAffinityConfig:
    clientIP: { timeoutSeconds: 86400 }
  externalTrafficPolicy: Local
  selector:
    app.kubernetes.io/name: relays
  ports:
    - { name: https, port: 443, targetPort: https }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: relays
  namespace: ledger
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: relays
---
# Not a Deployment: each relay has its own key, and keeps events on its volume until the ledger has them.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: relays
  namespace: ledger
spec:
  serviceName: relays
  replicas: 2
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: relays
  template:
    metadata:
      labels:
        app.kubernetes.io/name: relays
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: relays
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 40
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      initContainers:
        - name: join
          image: registry.example/proofline:0.8.0-dev
          command: [sh, /etc/proofline-relay/wait.sh]
          workingDir: /var/lib/proofline-relay
          env:
            - name: PROOFLINE_DIR
              value: /var/lib/proofline-relay/collector
          volumeMounts:
            - { name: relay, mountPath: /var/lib/proofline-relay }
            - { name: settings, mountPath: /etc/proofline-relay, readOnly: true }
          resources:
            requests: { cpu: 100m, memory: 128Mi }
            limits: { memory: 128Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      containers:
        - name: relay
          image: registry.example/proofline:0.8.0-dev
          command: [sh, /etc/proofline-relay/run.sh]
          workingDir: /var/lib/proofline-relay
          terminationMessagePolicy: FallbackToLogsOnError
          ports:
            - { name: https, containerPort: 7460 }
          # A relay stops listening at SIGTERM, but proxies and load balancers send it calls for some seconds more.
          lifecycle:
            preStop:
              exec: { command: [sleep, "10"] }
          readinessProbe:
            httpGet:
              scheme: HTTPS
              port: https
              path: /v1/health
              httpHeaders: [{ name: Host, value: relays.ledger.svc }]
            periodSeconds: 5
            timeoutSeconds: 3
          volumeMounts:
            - { name: relay, mountPath: /var/lib/proofline-relay }
            - { name: settings, mountPath: /etc/proofline-relay, readOnly: true }
            - { name: secrets, mountPath: /etc/proofline-secrets, readOnly: true }
          resources:
            requests: { cpu: 250m, memory: 256Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      volumes:
        - name: settings
          configMap: { name: relays }
        - name: secrets
          secret: { secretName: relays, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata:
        name: relay
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 4Gi }
