# A pod whose application sees the keys under web/ as files in /mnt/cairn. It needs Kubernetes 1.29
# or later, the cluster of cairn.yaml, and the secret web-tls (docs/guides/containers.md).
apiVersion: v1
kind: Pod
metadata:
  name: web
spec:
  # The mount recognizes a shell's redirections and the holders of locks in /proc. If it cannot see
  # the writers, other hosts may read a file empty or half written.
  shareProcessNamespace: true
  # The application must exit early enough to leave the mount its timeout, 10 s below.
  terminationGracePeriodSeconds: 45
  # Service links are variables named CAIRN_…, like the mount's settings.
  enableServiceLinks: false
  automountServiceAccountToken: false
  initContainers:
    - name: mount
      image: cairn:0.8.0
      # This makes it a sidecar, which starts before the application and stops after it.
      restartPolicy: Always
      command: [cairn-sidecar]
      args:
        - /mnt/cairn
        - cairn-0.$(DOMAIN):7400,cairn-1.$(DOMAIN):7400,cairn-2.$(DOMAIN):7400/web
        - -o
        # The application's user owns the keys that have no stored owner.
        - uid=1000,gid=1000,timeout=10s
      env:
        - name: NAMESPACE
          valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
        - name: DOMAIN
          value: cairn.$(NAMESPACE).svc
        - { name: CAIRN_TLS_CA, value: /etc/cairn/tls/ca.crt }
        - { name: CAIRN_TLS_CERT, value: /etc/cairn/tls/web.crt }
        - { name: CAIRN_TLS_KEY, value: /etc/cairn/tls/web.key }
      # Holds back the application until the mount is there. There is no liveness probe: the mount
      # outlasts an outage of the cluster, and a restart would break all open files.
      startupProbe:
        exec: { command: [mountpoint, -q, /mnt/cairn] }
        periodSeconds: 1
        timeoutSeconds: 10
        failureThreshold: 60
      resources:
        requests: { cpu: 100m, memory: 256Mi }
      securityContext:
        # For /dev/fuse and for Bidirectional.
        privileged: true
        runAsUser: 0
        runAsGroup: 0
        readOnlyRootFilesystem: true
      volumeMounts:
        # The mount point is below the volume's root, so containers can start beside a dead mount.
        - { name: mnt, mountPath: /mnt, mountPropagation: Bidirectional }
        # For the data of large files that are being written.
        - { name: spill, mountPath: /var/tmp }
        - { name: tls, mountPath: /etc/cairn/tls, readOnly: true }
  containers:
    # Replace the image and the command with your own. Keep the liveness probe.
    - name: app
      image: debian:13-slim
      command:
        - sh
        - -ec
        - |
          trap 'echo stopped >/mnt/cairn/state; exit' TERM
          echo running >/mnt/cairn/state
          while sleep 1; do :; done
      # Restarts the application when its mount is dead or missing. It passes during an outage of
      # the cluster. 65735546 is FUSE's type number; BusyBox has no name for it.
      livenessProbe:
        exec: { command: [sh, -c, "stat -f -c %t /mnt/cairn | grep -qx 65735546"] }
        periodSeconds: 5
        timeoutSeconds: 10
      readinessProbe:
        exec: { command: [grep, -q, running, /mnt/cairn/state] }
      securityContext:
        runAsUser: 1000
        runAsGroup: 1000
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
      volumeMounts:
        # With HostToContainer, programs that lost their locks with a killed sidecar could write to
        # its next mount. With None, only a restarted container gets that mount. Do not use subPath.
        - { name: mnt, mountPath: /mnt, mountPropagation: None }
  volumes:
    - name: mnt
      emptyDir: {}
    - name: spill
      emptyDir: {}
    - name: tls
      secret: { secretName: web-tls, defaultMode: 256 } # 0400
