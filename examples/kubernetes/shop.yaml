# Three replicas of the key-value server (../kv-c) that recover automatically when a pod, machine or volume is lost.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shop
spec:
  serviceName: shop
  replicas: 3
  # A pod needs a quorum to become ready, so it must not wait for the previous pod.
  podManagementPolicy: Parallel
  # A rolling update ignores the disruption budget, and can stop a ready pod while another is down. Use rollout.sh.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app: shop}
  template:
    metadata:
      labels: {app: shop}
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: shop}
      securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000}
      containers:
        - name: kv
          image: libraft-kv:local
          command: [kv-c]
          # Every pod uses the same arguments on every start.
          args: [
            --cluster, shop,
            --id, auto,
            --data, /data/raft,
            --raft, "0.0.0.0:7000",
            --resp, "0.0.0.0:6379",
            --config, name=$(POD_NAME),
            --config, "initial_members=shop-0=shop-0.shop:7000/shop-0.shop:6379,shop-1=shop-1.shop:7000/shop-1.shop:6379,shop-2=shop-2.shop:7000/shop-2.shop:6379",
            --config, secret_file=/etc/shop/secret,
            --config, forwarding=on,
          ]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
          ports:
            - {name: raft, containerPort: 7000}
            - {name: clients, containerPort: 6379}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /etc/shop, readOnly: true}
          # Any response from the engine's event loop counts, even an error, because a restart cannot restore a lost
          # quorum.
          livenessProbe:
            exec: {command: [redis-cli, RAFT.PING]}
            timeoutSeconds: 10
            failureThreshold: 6
          # A server must read its log before it can respond.
          startupProbe:
            exec: {command: [redis-cli, RAFT.PING]}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 300
          # A successful linearizable read shows that this server can vote and has applied all committed entries.
          readinessProbe:
            exec: {command: [redis-cli, -e, EXISTS, ready]}
            periodSeconds: 2
            timeoutSeconds: 2
          # A leader transfers leadership before it stops. On a follower, the command fails harmlessly.
          lifecycle:
            preStop:
              exec: {command: [redis-cli, RAFT.TRANSFER]}
      volumes:
        - name: secret
          secret: {secretName: shop, defaultMode: 288}  # 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
---
# Gives each pod its host name. The servers must find each other before they can be ready.
apiVersion: v1
kind: Service
metadata:
  name: shop
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: shop}
  ports:
    - {name: raft, port: 7000}
---
# Routes clients to any ready pod.
apiVersion: v1
kind: Service
metadata:
  name: shop-clients
spec:
  selector: {app: shop}
  ports:
    - {name: clients, port: 6379}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shop
spec:
  maxUnavailable: 1
  # A pod that a bad release has broken can always be replaced.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: shop}
