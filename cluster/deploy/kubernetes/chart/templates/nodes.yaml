{{- $component := dict "root" . "role" "node" "name" .Release.Name "values" .Values.nodes }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" .Release.Name) }}
{{- fail "the release's name is part of host names: use at most 40 letters, digits and dashes, and begin with a letter" }}
{{- end }}
{{- if and .Values.nodes.sharedLogsClaim (regexMatch "(?m)^\\s*shared_logs\\s*=" .Values.nodes.settings) }}
{{- fail "nodes.sharedLogsClaim sets shared_logs: remove that key from nodes.settings" }}
{{- end }}
{{- if and .Values.restoreLastLog (not .Values.nodes.sharedLogsClaim) }}
{{- fail "restoreLastLog needs nodes.sharedLogsClaim, from which the nodes serve the other logs" }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "proofline.metadata" $component | nindent 2 }}
data:
  {{- include "proofline.files" $component | nindent 2 }}
  settings.toml: {{ printf "%s\n" .Values.nodes.settings | quote }}
  outlets.toml: {{ printf "%s\n" .Values.nodes.outlets | quote }}
  stopped: {{ join "\n" .Values.nodes.stopped | quote }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "proofline.metadata" $component | nindent 2 }}
spec:
  clusterIP: None
  # A node is ready once there is a leader, and the nodes need each other's addresses to elect one.
  publishNotReadyAddresses: true
  selector:
    {{- include "proofline.labels" $component | nindent 4 }}
  ports:
    - { name: peers, port: 7400, targetPort: peers }
    - { name: clients, port: 7443, targetPort: clients }
    - { name: tiles, port: 7480, targetPort: tiles }
{{- $service := .Values.nodes.service | default dict }}
{{- if $service.enabled }}
{{- if not .Values.nodes.hosts }}
{{- fail "nodes.service needs nodes.hosts: clients check the name that they call against the nodes' certificates" }}
{{- end }}
---
# Any ready node takes a client's call, and forwards it to the leader.
apiVersion: v1
kind: Service
metadata:
  {{- include "proofline.metadata" (dict "root" . "role" "node" "name" (print $component.name "-clients")) | nindent 2 }}
  annotations: {{ toJson ($service.annotations | default dict) }}
spec:
  type: {{ $service.type | default "LoadBalancer" }}
  selector:
    {{- include "proofline.labels" $component | nindent 4 }}
  ports:
    - { name: clients, port: 7443, targetPort: clients }
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "proofline.setMetadata" $component | nindent 2 }}
spec:
  serviceName: {{ quote $component.name }}
  replicas: {{ .Values.nodes.replicas }}
  ordinals: { start: 1 }
  # One node alone never becomes ready.
  podManagementPolicy: Parallel
  # A ready node may not cosign yet, so a person decides when the next one restarts.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels:
      {{- include "proofline.labels" $component | nindent 6 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "proofline.claim" $component | nindent 8 }}
  template:
    {{- include "proofline.podTemplate" (list $component "proofline.nodePod") | nindent 4 }}
---
{{ include "proofline.disruptionBudget" $component }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "proofline.metadata" $component | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "proofline.labels" $component | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 7400 }]
      from:
        - podSelector:
            matchLabels:
              {{- include "proofline.labels" $component | nindent 14 }}
    # Clients need a certificate.
    - ports: [{ port: 7443 }]
    # Metrics, checkpoints and hash tiles need none.
    - ports: [{ port: 7480 }]
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ quote .Values.monitoring.namespace }}

{{- define "proofline.nodePod" }}
{{- $values := .values }}
{{- $backup := ternary .root.Values.backup dict .root.Values.restore }}
metadata:
  labels:
    {{- include "proofline.labels" . | nindent 4 }}
spec:
  {{- include "proofline.pod" . | nindent 2 }}
  {{- include "proofline.spread" . | nindent 2 }}
  {{- with $backup.serviceAccount }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  initContainers:
    - name: join
      {{- include "proofline.container" . | nindent 6 }}
      command: [sh, /etc/proofline/join.sh]
      args:
        - node
        - --tiles-listen
        - 0.0.0.0:7480
        {{- range $values.hosts }}
        - {{ print "--alias=" . | quote }}
        {{- end }}
      env:
        {{- include "proofline.env" . | nindent 8 }}
        - name: NAME
          valueFrom: { fieldRef: { fieldPath: metadata.name } }
        - name: PROOFLINE_HOST
          value: $(NAME).{{ .name }}.{{ include "proofline.domain" .root }}
        {{- if $values.sharedLogsClaim }}
        - { name: SHARED_LOGS, value: /var/lib/proofline-logs }
        {{- end }}
        {{- if and .root.Values.restore .root.Values.restoreLastLog }}
        - { name: LAST_LOG, value: "true" }
        {{- end }}
        {{- if .root.Values.restore }}
        - { name: BACKUP, value: {{ required "a restore needs backup.address" $backup.address | quote }} }
        {{- end }}
        {{- if $backup.payloadKeysClaim }}
        - { name: PAYLOAD_KEYS, value: /var/lib/proofline-payloads/keys }
        - { name: PAYLOADS, value: {{ quote $backup.payloadsAddress }} }
        {{- end }}
        {{- with $backup.env }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with $backup.secret }}
      envFrom:
        - secretRef: { name: {{ quote . }} }
      {{- end }}
      volumeMounts:
        {{- include "proofline.mounts" . | nindent 8 }}
        - { name: answers, mountPath: /etc/proofline-answers, readOnly: true }
        {{- if $values.sharedLogsClaim }}
        - { name: shared-logs, mountPath: /var/lib/proofline-logs }
        {{- end }}
        {{- if $backup.payloadKeysClaim }}
        - { name: payload-keys, mountPath: /var/lib/proofline-payloads, readOnly: true }
        {{- end }}
  containers:
    - name: node
      {{- include "proofline.container" . | nindent 6 }}
      # Some container runtimes allow only 1,024 open files until a process asks for more.
      command: [prlimit, --nofile=16384, proofline-node]
      args: [run, --config, /var/lib/proofline/node/running.toml]
      env:
        {{- include "proofline.env" . | nindent 8 }}
        {{- if $values.outletSecret }}
        - { name: PROOFLINE_OUTLET_KEYS, value: /etc/proofline-outlets }
        {{- end }}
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
        {{- include "proofline.mounts" . | nindent 8 }}
        {{- if $values.sharedLogsClaim }}
        - { name: shared-logs, mountPath: /var/lib/proofline-logs }
        {{- end }}
        {{- if $values.outletSecret }}
        - { name: outlets, mountPath: /etc/proofline-outlets, readOnly: true }
        {{- end }}
  volumes:
    {{- include "proofline.volumes" . | nindent 4 }}
    {{- with $values.sharedLogsClaim }}
    - name: shared-logs
      persistentVolumeClaim: { claimName: {{ quote . }} }
    {{- end }}
    {{- with $values.outletSecret }}
    - name: outlets
      secret: { secretName: {{ quote . }}, defaultMode: 0440 }
    {{- end }}
    {{- with $backup.payloadKeysClaim }}
    - name: payload-keys
      persistentVolumeClaim: { claimName: {{ quote . }} }
    {{- end }}
{{- end }}
