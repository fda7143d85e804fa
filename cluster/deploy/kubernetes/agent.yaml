# An agent with a relay beside it. cluster/deploy/kubernetes/README.md says how the relay joins, and makes the Secret `billing`.
apiVersion: v1
kind: ConfigMap
metadata:
  name: billing-relay
  namespace: agents
data:
  relay.toml: |
    data_dir = "/var/lib/proofline-relay/data"
    activated_tool_maps = true

    [listen]
    http = "127.0.0.1:7460"

    [[tenant]]
    id      = "acme"
    profile = "/var/lib/proofline-relay/collector/profile.toml"
    vantage = "self-reported"
    # Give the tenant a retention too: proofline payload retention set 30
    content = "all"

    [[caller]]
    name       = "billing"
    tenant     = "acme"
    token_file = "/run/proofline-relay/token"
    agents     = ["billing-01"]
    subjects   = ["00u1"]
    issuer     = "https://idp.acme.example"
  wait.sh: |
    # Keeps the pod from starting until a person has joined its relay to the ledger.
    set -eu
    trap 'exit 143' TERM

    # `proofline access join answer` would end with this container.
    has_joined() { [ -e collector/profile.toml ] && ! grep -qsx proofline /proc/[0-9]*/comm; }

    has_joined || echo "This volume holds no collector: see cluster/deploy/kubernetes/README.md."
    until has_joined; do sleep 1; done
  run.sh: |
    # The pod's group can read the files of a Secret, and the relay refuses such a token file.
    set -eu
    install -m 600 /etc/proofline-token/token /run/proofline-relay/token
    exec proofline-relay run --config /etc/proofline-relay/relay.toml
  health.sh: |
    # Succeeds if the relay answers with one of the given statuses. The kubelet cannot reach a pod's loopback address.
    set -eu
    exec 3<>/dev/tcp/127.0.0.1/7460
    printf 'GET /v1/health HTTP/1.0\r\nHost: localhost\r\n\r\n' >&3
    read -r _ status _ <&3
    [[ " $* " == *" $status "* ]]
---
apiVersion: v1
kind: Service
metadata:
  name: billing
  namespace: agents
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: billing
---
# Not a Deployment: each relay has its own key, and keeps events on its volume until the ledger has them.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: billing
  namespace: agents
spec:
  serviceName: billing
  replicas: 1
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: billing
  template:
    metadata:
      labels:
        app.kubernetes.io/name: billing
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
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
        # A sidecar: it starts before the agent, and stops after it.
        - name: relay
          restartPolicy: Always
          image: registry.example/proofline:0.8.0-dev
          command: [sh, /etc/proofline-relay/run.sh]
          workingDir: /var/lib/proofline-relay
          terminationMessagePolicy: FallbackToLogsOnError
          # 503 means that its journal is full. A restart does not help then.
          startupProbe:
            exec:
              command: [bash, /etc/proofline-relay/health.sh, "200", "503"]
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150
          livenessProbe:
            exec:
              command: [bash, /etc/proofline-relay/health.sh, "200", "503"]
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            exec:
              command: [bash, /etc/proofline-relay/health.sh, "200"]
            periodSeconds: 10
            timeoutSeconds: 5
          volumeMounts:
            - { name: relay, mountPath: /var/lib/proofline-relay }
            - { name: settings, mountPath: /etc/proofline-relay, readOnly: true }
            - { name: token, mountPath: /etc/proofline-token, readOnly: true }
            - { name: run, mountPath: /run/proofline-relay }
          resources:
            requests: { cpu: 100m, memory: 128Mi }
            limits: { memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      containers:
        # Put your agent's image and command here. This one records an event, and waits.
        - name: agent
          image: curlimages/curl:8.11.1
          command: [sh, -ec]
          args:
            - |
              trap 'exit 0' TERM
              curl --noproxy 127.0.0.1 --silent --show-error --fail-with-body -H "Authorization: Bearer $PROOFLINE_TOKEN" "$PROOFLINE_RELAY/v1/events" \
                --data '{"events": [{"session": "hello", "model_call": {"provider": "example", "request_model": "small"}}]}'
              echo
              while true; do sleep 1; done
          workingDir: /
          env:
            - name: PROOFLINE_RELAY
              value: http://127.0.0.1:7460
            - name: PROOFLINE_TOKEN
              valueFrom:
                secretKeyRef: { name: billing, key: token }
            - name: OTEL_EXPORTER_OTLP_ENDPOINT
              value: $(PROOFLINE_RELAY)/otlp/$(PROOFLINE_TOKEN)
            - name: OTEL_EXPORTER_OTLP_PROTOCOL
              value: http/protobuf
          resources:
            requests: { cpu: 10m, memory: 32Mi }
            limits: { memory: 32Mi }
          securityContext:
            runAsUser: 10002
            runAsGroup: 10002
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      volumes:
        - name: settings
          configMap: { name: billing-relay }
        - name: token
          secret: { secretName: billing, defaultMode: 0440 }
        - name: run
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
  volumeClaimTemplates:
    - metadata:
        name: relay
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 4Gi }
