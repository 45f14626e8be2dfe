# A continuous backup of the cluster of cairn.yaml. Set `image` to your registry, here and in
# restore.yaml. See docs/guides/containers.md.
#
# This is a StatefulSet because the cluster knows a backup by its host name and directory, and
# because deleting a StatefulSet keeps its volume.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: cairn-backup
spec:
  serviceName: cairn-backup
  replicas: 1
  # Lets a corrected manifest replace a pod that is not ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: cairn-backup }
  template:
    metadata:
      labels: { app.kubernetes.io/name: cairn-backup }
    spec:
      # Service links are variables named CAIRN_…, like the command's options.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 7400
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: backup
          image: cairn:0.8.0
          command: [cairn, backup, /var/lib/cairn/backup, --follow]
          env:
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: DOMAIN
              value: cairn.$(NAMESPACE).svc
            - name: CAIRN_ENDPOINTS
              value: cairn-0.$(DOMAIN):7400,cairn-1.$(DOMAIN):7400,cairn-2.$(DOMAIN):7400
            - { name: CAIRN_TLS_CA, value: /etc/cairn/tls/ca.crt }
            - { name: CAIRN_TLS_CERT, value: /etc/cairn/tls/node.crt }
            - { name: CAIRN_TLS_KEY, value: /etc/cairn/tls/node.key }
          # There is no liveness probe, because the command waits out an outage by itself.
          readinessProbe:
            exec: { command: [cairn-backed-up, /var/lib/cairn/backup] }
            periodSeconds: 15
            timeoutSeconds: 10
          resources:
            requests: { cpu: 100m, memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/cairn }
            - { name: tls, mountPath: /etc/cairn/tls, readOnly: true }
      volumes:
        - name: tls
          secret: { secretName: cairn-tls, defaultMode: 288 } # 0440
  volumeClaimTemplates:
    # Leave room for two copies of the data, on storage that does not fail with the nodes' volumes.
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 50Gi }
