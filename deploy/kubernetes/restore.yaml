# An idle pod with the volume of backup.yaml, in which you verify and restore the backup with
# `kubectl exec` (docs/guides/containers.md). The backup's own pod cannot serve for that, because it
# exits when it finds a new cluster.
apiVersion: v1
kind: Pod
metadata:
  name: cairn-restore
spec:
  # The cluster knows a backup by its host name and directory.
  hostname: cairn-backup-0
  # As process 1, `sleep` ignores SIGTERM.
  terminationGracePeriodSeconds: 1
  enableServiceLinks: false
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    fsGroup: 7400
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: restore
      image: cairn:0.8.0
      command: [sleep, infinity]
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
    - name: data
      persistentVolumeClaim: { claimName: data-cairn-backup-0 }
