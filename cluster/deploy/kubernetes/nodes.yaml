# Three nodes of a Proofline ledger. Each keeps its keys on its own volume. cluster/deploy/kubernetes/README.md says how they join.
apiVersion: v1
kind: ConfigMap
metadata:
  name: proofline
  namespace: ledger
data:
  settings.toml: |
    # Optional keys of every node's configuration. Write tables inline:
    # witnesses = [{ key = "witness.example/w1+...", url = "https://witness.example/" }]
    commitment_interval_ms = 1000
  outlets.toml: |
    # Keys of the table [outlets], except `keys`.
    # issuer = "https://ledger.example"
  wait.sh: |
    # Keeps the node from starting until a person has joined it to the ledger. Never add `proofline-node init` here:
    # a pod cannot tell a new volume from a lost one.
    set -eu
    trap 'exit 143' TERM

    is_stopped() { [ -e "/etc/proofline-stopped/$POD" ]; }
    # `proofline access join answer` writes node.toml before it is done, and would end with this container.
    has_joined() { [ -e node/node.toml ] && ! grep -qsx proofline /proc/[0-9]*/comm; }

    if is_stopped; then
      echo "The ConfigMap 'stopped' names this pod. Its node does not start."
    elif ! has_joined; then
      echo "This volume holds no node. If this pod ran one before, replace it under a new node id: see cluster/deploy/kubernetes/README.md."
    fi
    while is_stopped || ! has_joined; do sleep 1; done

    sed '/^\[outlets\]$/r /etc/proofline/outlets.toml' /etc/proofline/settings.toml node/node.toml >node/running.toml
---
apiVersion: v1
kind: Service
metadata:
  name: proofline
  namespace: ledger
  labels:
    app.kubernetes.io/name: proofline
spec:
  clusterIP: None
  # A node is ready once there is a leader, and the nodes need each other's addresses to elect one.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: proofline
  ports:
    - { name: peers, port: 7400, targetPort: peers }
    - { name: clients, port: 7443, targetPort: clients }
    - { name: tiles, port: 7480, targetPort: tiles }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: proofline
  namespace: ledger
spec:
  serviceName: proofline
  replicas: 3
  ordinals:
    start: 1
  # One node alone never becomes ready.
  podManagementPolicy: Parallel
  # A ready node may not cosign yet, so a person decides when the next one restarts.
  updateStrategy:
    type: OnDelete
  selector:
    matchLabels:
      app.kubernetes.io/name: proofline
  template:
    metadata:
      labels:
        app.kubernetes.io/name: proofline
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: proofline
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: proofline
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
          command: [sh, /etc/proofline/wait.sh]
          workingDir: /var/lib/proofline
          env:
            - name: POD
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: NAMESPACE
              valueFrom:
                fieldRef: { fieldPath: metadata.namespace }
            # `proofline access join` reads these two.
            - name: PROOFLINE_HOST
              value: $(POD).proofline.$(NAMESPACE).svc.cluster.local
            - name: PROOFLINE_DIR
              value: /var/lib/proofline/node
          volumeMounts:
            - { name: data, mountPath: /var/lib/proofline }
            - { name: settings, mountPath: /etc/proofline, readOnly: true }
            - { name: stopped, mountPath: /etc/proofline-stopped, readOnly: true }
          # As much memory as the node, because a recovery runs here.
          resources:
            requests: { cpu: 100m, memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      containers:
        - name: node
          image: registry.example/proofline:0.8.0-dev
          # Some container runtimes allow only 1,024 open files until a process asks for more.
          command: [prlimit, --nofile=16384, proofline-node]
          args: [run, --config, /var/lib/proofline/node/running.toml]
          terminationMessagePolicy: FallbackToLogsOnError
          ports:
            - { name: peers, containerPort: 7400 }
            - { name: clients, containerPort: 7443 }
            - { name: tiles, containerPort: 7480 }
          # A node answers once it has the log key and has checked its disk. It gets half an hour for that.
          startupProbe:
            httpGet: { scheme: HTTPS, port: tiles, path: /livez }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 900
          livenessProbe:
            httpGet: { scheme: HTTPS, port: tiles, path: /livez }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { scheme: HTTPS, port: tiles, path: /readyz }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          volumeMounts:
            - { name: data, mountPath: /var/lib/proofline }
            - { name: settings, mountPath: /etc/proofline, readOnly: true }
          # No CPU limit: a throttled leader sends its heartbeats late.
          resources:
            requests: { cpu: "1", memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      volumes:
        - name: settings
          configMap: { name: proofline }
        - name: stopped
          configMap: { name: stopped, optional: true }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 100Gi }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: proofline
  namespace: ledger
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: proofline
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: proofline
  namespace: ledger
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: proofline
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 7400 }]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: proofline
    # Clients need a certificate.
    - ports: [{ port: 7443 }]
    # Metrics, checkpoints and hash tiles need none.
    - ports: [{ port: 7480 }]
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
