#!/bin/sh
# Replaces the outdated pods of the StatefulSet, one at a time. Run it after `kubectl apply`.
#
#     examples/kubernetes/rollout.sh [NAMESPACE]
#
# Pods are evicted rather than deleted, so the disruption budget keeps a ready pod running while another one is down.
set -eu

namespace=${1:-default}
name=shop

field() {
    kubectl --namespace "$namespace" get statefulset "$name" --output "jsonpath={$1}"
}

# evict POD QUERY
evict() {
    printf '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "%s"}}' "$1" |
        kubectl create --raw "/api/v1/namespaces/$namespace/pods/$1/eviction$2" --filename - >/dev/null
}

wait_for() {
    kubectl --namespace "$namespace" wait "statefulset/$name" --for "jsonpath={$1}=$2" --timeout 1h
}

generation=$(field .metadata.generation)
wait_for .status.observedGeneration "$generation"

while :; do
    revision=$(field .status.updateRevision)
    selector="app=$name,controller-revision-hash,controller-revision-hash!=$revision"
    pods=$(kubectl --namespace "$namespace" get pods --selector "$selector" \
        --output 'jsonpath={.items[*].metadata.name}')
    [ -n "$pods" ] || break

    for pod in $pods; do
        # The pause gives the peers time to learn the address of a pod that has just become ready.
        if evict "$pod" '?dryRun=All' && sleep 2 && evict "$pod" ''; then echo "evicted $pod"; fi
    done
    sleep 2
done

replicas=$(field .spec.replicas)
wait_for .status.updatedReplicas "$replicas"
wait_for .status.readyReplicas "$replicas"
