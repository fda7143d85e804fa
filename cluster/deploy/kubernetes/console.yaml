# A shared console. cluster/deploy/kubernetes/README.md says how it joins, and makes the Secret `console`.
apiVersion: v1
kind: ConfigMap
metadata:
  name: console
  namespace: ledger
data:
  console.toml: |
    address = "https://console.example.com"
    listen = "0.0.0.0:8443"
    signing_page = "https://sign.example.com/"

    [tls]
    certificate = "/etc/proofline-secrets/tls.pem"
    key = "/etc/proofline-secrets/tls.key"

    [sign_in]
    issuer = "https://login.example.com"
    client_id = "proofline-console"
    client_secret_file = "/etc/proofline-secrets/client.secret"

    [[group]]
    name = "support-leads"
    tenants = ["acme"]
    content = true
  wait.sh: |
    # Keeps the pod from starting until a person has joined the console to the ledger.
    set -eu
    trap 'exit 143' TERM

    # `proofline access join answer` would end with this container.
    has_joined() { [ -e identity/profile.toml ] && ! grep -qsx proofline /proc/[0-9]*/comm; }

    has_joined || echo "This volume holds no profile: see cluster/deploy/kubernetes/README.md."
    until has_joined; do sleep 1; done
---
apiVersion: v1
kind: Service
metadata:
  name: console
  namespace: ledger
spec:
  type: LoadBalancer
  selector:
    app.kubernetes.io/name: console
  ports:
    - { name: https, port: 443, targetPort: https }
---
# One replica, because sessions are kept in memory. The volume holds the certificate's key and the index.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: console
  namespace: ledger
spec:
  serviceName: console
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: console
  template:
    metadata:
      labels:
        app.kubernetes.io/name: console
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10003
        runAsGroup: 10003
        fsGroup: 10003
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      initContainers:
        - name: join
          image: registry.example/proofline:0.8.0-dev
          command: [sh, /etc/proofline-console/wait.sh]
          workingDir: /var/lib/proofline-console
          env:
            - name: PROOFLINE_DIR
              value: /var/lib/proofline-console/identity
          volumeMounts:
            - { name: data, mountPath: /var/lib/proofline-console }
            - { name: settings, mountPath: /etc/proofline-console, readOnly: true }
          resources:
            requests: { cpu: 100m, memory: 128Mi }
            limits: { memory: 128Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      containers:
        - name: console
          image: registry.example/proofline:0.8.0-dev
          command: [proofline, console, --shared, /etc/proofline-console/console.toml]
          workingDir: /var/lib/proofline-console
          terminationMessagePolicy: FallbackToLogsOnError
          env:
            - name: PROOFLINE_PROFILE
              value: /var/lib/proofline-console/identity/profile.toml
            - name: PROOFLINE_INDEX_DIR
              value: /var/lib/proofline-console/index
            # Large exports are spooled, and /var/tmp is read-only.
            - name: TMPDIR
              value: /tmp
          ports:
            - { name: https, containerPort: 8443 }
          # It listens once the ledger and the identity provider have answered.
          readinessProbe:
            tcpSocket: { port: https }
            periodSeconds: 10
          volumeMounts:
            - { name: data, mountPath: /var/lib/proofline-console }
            - { name: settings, mountPath: /etc/proofline-console, readOnly: true }
            - { name: secrets, mountPath: /etc/proofline-secrets, readOnly: true }
            - { name: exports, mountPath: /tmp }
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
          configMap: { name: console }
        - name: secrets
          secret: { secretName: console, defaultMode: 0440 }
        - name: exports
          emptyDir: { sizeLimit: 2Gi }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 8Gi }
