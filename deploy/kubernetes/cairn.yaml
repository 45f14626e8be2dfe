# Three nodes with TLS. Create the secret cairn-tls first (docs/guides/containers.md), and set
# `image` to your registry. That page also explains scaling, updates and lost volumes.

# Gives each pod a stable name. The nodes must find each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: cairn
  labels: { app.kubernetes.io/name: cairn }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: cairn }
  ports:
    - { name: cairn, port: 7400 }
    - { name: https, port: 7480 }
---
# Sends HTTP and gRPC clients to a ready pod.
apiVersion: v1
kind: Service
metadata:
  name: cairn-http
  labels: { app.kubernetes.io/name: cairn }
spec:
  selector: { app.kubernetes.io/name: cairn }
  ports:
    - { name: https, port: 7480 }
---
# A partition has three replicas, so only one node may be evicted at a time, however many there are.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: cairn
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: cairn }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: cairn
spec:
  serviceName: cairn
  replicas: 3
  # No pod is ready until all three have started.
  podManagementPolicy: Parallel
  # With Parallel, a RollingUpdate stops a healthy pod even while another is down, and it ignores the
  # disruption budget. After changing this file, run the script `rollout` beside it.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels: { app.kubernetes.io/name: cairn }
  template:
    metadata:
      labels: { app.kubernetes.io/name: cairn }
    spec:
      # 5 s for preStop, and cairnd gives up a clean shutdown after 30 s.
      terminationGracePeriodSeconds: 45
      # Service links are variables named CAIRN_…, like cairnd's options.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 7400
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: cairn }
      # If your cluster has three or more zones, change this to DoNotSchedule.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: cairn }
      containers:
        - name: cairn
          image: cairn:0.8.0
          env:
            - name: CAIRN_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            # Kubernetes 1.35 and later copy this label from the worker node. Without the label the
            # variable is empty, and the node has no zone.
            - name: CAIRN_ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            - name: DOMAIN
              value: cairn.$(NAMESPACE).svc
            # A name, because a pod returns with another IP address.
            - name: CAIRN_ADVERTISE
              value: $(CAIRN_NAME).$(DOMAIN):7400
            # The founding nodes. Do not extend the list when you add replicas.
            - name: CAIRN_BOOTSTRAP
              value: cairn-0=cairn-0.$(DOMAIN):7400,cairn-1=cairn-1.$(DOMAIN):7400,cairn-2=cairn-2.$(DOMAIN):7400
            # Other names get status 403. Add those of an ingress, here and in the certificate.
            - name: SERVICE
              value: cairn-http.$(NAMESPACE)
            - name: CAIRN_HTTP_NAMES
              value: $(CAIRN_NAME).$(DOMAIN),cairn-http,$(SERVICE),$(SERVICE).svc,$(SERVICE).svc.cluster.local
            - { name: CAIRN_HTTP_TLS, value: "yes" }
            - { name: CAIRN_TLS_CA, value: /etc/cairn/tls/ca.crt }
            - { name: CAIRN_TLS_CERT, value: /etc/cairn/tls/node.crt }
            - { name: CAIRN_TLS_KEY, value: /etc/cairn/tls/node.key }
            # For the command line, in the startup probe and in `kubectl exec`.
            - name: CAIRN_ENDPOINTS
              value: $(CAIRN_ADVERTISE)
          ports:
            - { name: cairn, containerPort: 7400 }
            - { name: https, containerPort: 7480 }
          # Holds back `rollout` and the next eviction until this node has caught up. The
          # container is restarted if that takes more than six hours.
          startupProbe:
            exec: { command: [cairn-caught-up] }
            periodSeconds: 5
            timeoutSeconds: 10
            failureThreshold: 4320
          readinessProbe:
            httpGet: { scheme: HTTPS, port: https, path: /readyz }
            periodSeconds: 5
            timeoutSeconds: 3
          # Not /readyz: a restart does not help a node that has lost its majority.
          livenessProbe:
            httpGet: { scheme: HTTPS, port: https, path: /healthz }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          lifecycle:
            # Keeps serving until cairn-http has stopped sending new connections here.
            preStop:
              exec: { command: [sleep, "5"] }
          # See docs/reference/limits.md#disk-space-and-memory. There is no CPU limit, because
          # throttling delays heartbeats and causes elections.
          resources:
            requests: { cpu: "1", memory: 2Gi }
            limits: { memory: 3Gi }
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
    # Use a storage class with block devices or local disks. Network file systems do not work.
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
