{{- if .Values.console.enabled }}
{{- $values := .Values.console }}
{{- $component := dict "root" . "role" "console" "name" (print .Release.Name "-console") "values" $values }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "proofline.metadata" $component | nindent 2 }}
data:
  {{- include "proofline.files" $component | nindent 2 }}
  console.toml: |
    listen = "0.0.0.0:8443"
    tls = { certificate = "/etc/proofline-tls/tls.crt", key = "/etc/proofline-tls/tls.key" }
    {{- required "the console needs console.settings" $values.settings | nindent 4 }}
  run.sh: |
    set -eu
    for key in /etc/proofline-secrets/*.pseudonym.key; do
      if [ -e "$key" ]; then install -D -m 600 "$key" "console/tenant-keys/$(basename "$key" .pseudonym.key)/pseudonym.key"; fi
    done
    exec proofline console --shared /etc/proofline/console.toml
---
apiVersion: v1
kind: Service
metadata:
  {{- include "proofline.metadata" $component | nindent 2 }}
  annotations: {{ toJson $values.service.annotations }}
spec:
  type: {{ $values.service.type }}
  selector:
    {{- include "proofline.labels" $component | nindent 4 }}
  ports:
    - { name: https, port: 443, targetPort: https }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "proofline.setMetadata" $component | nindent 2 }}
spec:
  serviceName: {{ $component.name }}
  # Sessions are kept in memory.
  replicas: 1
  selector:
    matchLabels:
      {{- include "proofline.labels" $component | nindent 6 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "proofline.claim" $component | nindent 8 }}
  template:
    {{- include "proofline.podTemplate" (list $component "proofline.consolePod") | nindent 4 }}
{{- end }}

{{- define "proofline.consolePod" }}
{{- $values := .values }}
metadata:
  labels:
    {{- include "proofline.labels" . | nindent 4 }}
  annotations:
    {{- include "proofline.checksum" . | nindent 4 }}
spec:
  {{- include "proofline.pod" . | nindent 2 }}
  initContainers:
    - name: join
      {{- include "proofline.join" . | nindent 6 }}
      args: [console]
  containers:
    - name: console
      {{- include "proofline.container" . | nindent 6 }}
      command: [sh, /etc/proofline/run.sh]
      env:
        {{- include "proofline.env" . | nindent 8 }}
        - { name: PROOFLINE_PROFILE, value: /var/lib/proofline/console/profile.toml }
        - { name: PROOFLINE_INDEX_DIR, value: /var/lib/proofline/index }
        # Large exports are spooled, and /var/tmp is read-only.
        - { name: TMPDIR, value: /tmp }
      ports:
        - { name: https, containerPort: 8443 }
      # It listens once the ledger and the identity provider have answered.
      readinessProbe:
        tcpSocket: { port: https }
        periodSeconds: 5
      volumeMounts:
        {{- include "proofline.mounts" . | nindent 8 }}
        - { name: tls, mountPath: /etc/proofline-tls, readOnly: true }
        - { name: secrets, mountPath: /etc/proofline-secrets, readOnly: true }
        - { name: exports, mountPath: /tmp }
  volumes:
    {{- include "proofline.volumes" . | nindent 4 }}
    - name: tls
      secret: { secretName: {{ quote $values.tlsSecret }}, defaultMode: 0440 }
    - name: secrets
      secret: { secretName: {{ quote $values.secret }}, defaultMode: 0440 }
    - name: exports
      emptyDir: { sizeLimit: 2Gi }
{{- end }}
