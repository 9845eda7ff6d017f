# Scales the workers of kubernetes-workers.yaml by their tasks. It needs KEDA and Prometheus, and replaces the
# HorizontalPodAutoscaler of that file: delete that, and then kubectl apply -f deploy/kubernetes-workers-keda.yaml
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: shop-workers
spec:
  scaleTargetRef:
    name: shop-workers
  minReplicaCount: 2
  maxReplicaCount: 10
  triggers:
    - type: prometheus
      metadata:
        serverAddress: http://prometheus.monitoring.svc:9090
        # The tasks of the busiest function. Without the running ones, workers that keep up would look idle.
        # If other programs use the same servers, select your tasks with {task_name=~"..."}.
        query: max(sum by (tenant_id, task_name) (lh_in_memory_task_queue_size + lh_tasks_running))
        # Tasks per pod: three quarters of the default concurrency.
        threshold: "6"
    - type: cpu
      metricType: Utilization
      metadata:
        value: "60"
