---
# Source: flower-operator/templates/pdb.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: flower-operator
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: flower-operator
      app.kubernetes.io/instance: flower-operator
---
# Source: flower-operator/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: flower-operator
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
---
# Source: flower-operator/templates/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: flower-operator-dashboard-cluster
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
    grafana_dashboard: "1"
data:
  flower-cluster.json: |-
    {
     "uid": "flower-cluster",
     "title": "Flower / Cluster",
     "description": "Members, roles, lag, throughput, latency and leader changes of one cluster.",
     "tags": [
      "flower"
     ],
     "editable": true,
     "schemaVersion": 39,
     "version": 1,
     "refresh": "30s",
     "time": {
      "from": "now-1h",
      "to": "now"
     },
     "timezone": "",
     "links": [
      {
       "type": "dashboards",
       "title": "Flower",
       "tags": [
        "flower"
       ],
       "asDropdown": false,
       "includeVars": true,
       "keepTime": true
      }
     ],
     "templating": {
      "list": [
       {
        "name": "datasource",
        "type": "datasource",
        "label": "Data source",
        "query": "prometheus",
        "refresh": 1
       },
       {
        "name": "namespace",
        "type": "query",
        "label": "Namespace",
        "datasource": {
         "type": "prometheus",
         "uid": "${datasource}"
        },
        "query": "label_values(flower_is_leader, namespace)",
        "refresh": 2,
        "sort": 1,
        "includeAll": false,
        "multi": false
       },
       {
        "name": "cluster",
        "type": "query",
        "label": "Cluster",
        "datasource": {
         "type": "prometheus",
         "uid": "${datasource}"
        },
        "query": "label_values(flower_is_leader{namespace=\"$namespace\"}, flower_cluster)",
        "refresh": 2,
        "sort": 1,
        "includeAll": false,
        "multi": false
       },
       {
        "name": "group",
        "type": "query",
        "label": "Group",
        "datasource": {
         "type": "prometheus",
         "uid": "${datasource}"
        },
        "query": "label_values(flower_is_leader{namespace=\"$namespace\", flower_cluster=\"$cluster\"}, flower_group)",
        "refresh": 2,
        "sort": 3,
        "includeAll": true,
        "multi": true,
        "allValue": ".*",
        "current": {
         "text": "All",
         "value": "$__all"
        }
       }
      ]
     },
     "annotations": {
      "list": []
     },
     "panels": [
      {
       "id": 1,
       "type": "stat",
       "title": "Leaders",
       "description": "Leaders of the group that has the fewest; should be 1.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 0,
        "w": 4,
        "h": 4
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "min(sum by (flower_group) (flower_is_leader{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}) or max by (flower_group) (flower_operator_group_quorum_margin{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}) * 0)",
         "legendFormat": "",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "thresholds": {
          "mode": "absolute",
          "steps": [
           {
            "color": "red",
            "value": null
           },
           {
            "color": "green",
            "value": 1
           },
           {
            "color": "red",
            "value": 2
           }
          ]
         }
        },
        "overrides": []
       },
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        },
        "colorMode": "background"
       }
      },
      {
       "id": 2,
       "type": "stat",
       "title": "Quorum margin",
       "description": "Voters that can fail without losing the quorum.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 4,
        "y": 0,
        "w": 4,
        "h": 4
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "min(flower_operator_group_quorum_margin{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "thresholds": {
          "mode": "absolute",
          "steps": [
           {
            "color": "red",
            "value": null
           },
           {
            "color": "orange",
            "value": 0
           },
           {
            "color": "green",
            "value": 1
           }
          ]
         }
        },
        "overrides": []
       },
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        },
        "colorMode": "background"
       }
      },
      {
       "id": 3,
       "type": "stat",
       "title": "Voters",
       "description": "Number of voting members.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 0,
        "w": 4,
        "h": 4
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (flower_group) (flower_voters{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short"
        },
        "overrides": []
       },
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        },
        "colorMode": "none"
       }
      },
      {
       "id": 4,
       "type": "stat",
       "title": "Term",
       "description": "Raft term; increases with each election.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 12,
        "y": 0,
        "w": 4,
        "h": 4
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (flower_group) (flower_term{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short"
        },
        "overrides": []
       },
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        },
        "colorMode": "none"
       }
      },
      {
       "id": 5,
       "type": "stat",
       "title": "Revision",
       "description": "Highest applied revision.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 0,
        "w": 4,
        "h": 4
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (flower_group) (flower_revision{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short"
        },
        "overrides": []
       },
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        },
        "colorMode": "none"
       }
      },
      {
       "id": 6,
       "type": "stat",
       "title": "Members by role",
       "description": "As observed by the operator.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 20,
        "y": 0,
        "w": 4,
        "h": 4
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (role) (flower_operator_cluster_members{namespace=\"$namespace\", flower_cluster=\"$cluster\"})",
         "legendFormat": "{{role}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short"
        },
        "overrides": []
       },
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        },
        "colorMode": "none"
       }
      },
      {
       "id": 7,
       "type": "row",
       "title": "Members",
       "gridPos": {
        "x": 0,
        "y": 4,
        "w": 24,
        "h": 1
       },
       "collapsed": false,
       "panels": []
      },
      {
       "id": 8,
       "type": "timeseries",
       "title": "Leader by pod",
       "description": "1 for the leader, 0 for other pods.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 5,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (pod) (flower_is_leader{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 9,
       "type": "timeseries",
       "title": "Leader changes",
       "description": "As counted by each pod.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 5,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (pod) (increase(flower_leader_changes_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 10,
       "type": "timeseries",
       "title": "Pods with a leader",
       "description": "A value below the pod count indicates a partition or an election.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 5,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(flower_has_leader{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "with a leader",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "count(flower_has_leader{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "pods",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 11,
       "type": "timeseries",
       "title": "Follower lag",
       "description": "Log entries behind the leader.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 13,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (member) (flower_follower_lag_entries{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{member}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 12,
       "type": "timeseries",
       "title": "Apply lag",
       "description": "Time from commit to applied.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 13,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (pod) (flower_apply_lag_seconds{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 13,
       "type": "timeseries",
       "title": "Entries since checkpoint",
       "description": "Applied entries that are not yet in a durable checkpoint.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 13,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (pod) (flower_applied_index{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"} - flower_checkpoint_index{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 14,
       "type": "row",
       "title": "Calls",
       "gridPos": {
        "x": 0,
        "y": 21,
        "w": 24,
        "h": 1
       },
       "collapsed": false,
       "panels": []
      },
      {
       "id": 15,
       "type": "timeseries",
       "title": "Queries by outcome",
       "description": "Per second.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 22,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (outcome) (rate(flower_client_calls_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", kind=\"query\"}[$__rate_interval]) or rate(flower_calls_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", kind=\"query\"}[$__rate_interval]))",
         "legendFormat": "{{outcome}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "reqps",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 16,
       "type": "timeseries",
       "title": "Mutations by outcome",
       "description": "Per second. A forwarded call counts once.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 22,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (outcome) (rate(flower_client_calls_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", kind=\"mutation\"}[$__rate_interval]) or rate(flower_calls_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", kind=\"mutation\"}[$__rate_interval]))",
         "legendFormat": "{{outcome}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "reqps",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 17,
       "type": "timeseries",
       "title": "Calls by pod",
       "description": "Per second.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 22,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (pod) (rate(flower_client_calls_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]) or rate(flower_calls_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "reqps",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 18,
       "type": "timeseries",
       "title": "Query latency",
       "description": "Quantiles over all pods.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 30,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "histogram_quantile(0.5, sum by (le) (rate(flower_client_call_duration_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", kind=\"query\"}[$__rate_interval]) or rate(flower_call_duration_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", kind=\"query\"}[$__rate_interval])))",
         "legendFormat": "p50",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "histogram_quantile(0.95, sum by (le) (rate(flower_client_call_duration_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", kind=\"query\"}[$__rate_interval]) or rate(flower_call_duration_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", kind=\"query\"}[$__rate_interval])))",
         "legendFormat": "p95",
         "refId": "B"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "histogram_quantile(0.99, sum by (le) (rate(flower_client_call_duration_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", kind=\"query\"}[$__rate_interval]) or rate(flower_call_duration_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", kind=\"query\"}[$__rate_interval])))",
         "legendFormat": "p99",
         "refId": "C"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 19,
       "type": "timeseries",
       "title": "Mutation latency",
       "description": "Quantiles over all pods.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 30,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "histogram_quantile(0.5, sum by (le) (rate(flower_client_call_duration_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", kind=\"mutation\"}[$__rate_interval]) or rate(flower_call_duration_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", kind=\"mutation\"}[$__rate_interval])))",
         "legendFormat": "p50",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "histogram_quantile(0.95, sum by (le) (rate(flower_client_call_duration_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", kind=\"mutation\"}[$__rate_interval]) or rate(flower_call_duration_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", kind=\"mutation\"}[$__rate_interval])))",
         "legendFormat": "p95",
         "refId": "B"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "histogram_quantile(0.99, sum by (le) (rate(flower_client_call_duration_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", kind=\"mutation\"}[$__rate_interval]) or rate(flower_call_duration_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", kind=\"mutation\"}[$__rate_interval])))",
         "legendFormat": "p99",
         "refId": "C"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 20,
       "type": "timeseries",
       "title": "Mutations per log entry",
       "description": "Mutations that arrive during a flush are batched into the next entry.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 30,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(rate(flower_batch_mutations_sum{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval])) / sum(rate(flower_batch_mutations_count{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "mean",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 21,
       "type": "row",
       "title": "Log",
       "gridPos": {
        "x": 0,
        "y": 38,
        "w": 24,
        "h": 1
       },
       "collapsed": false,
       "panels": []
      },
      {
       "id": 22,
       "type": "timeseries",
       "title": "Log flush latency",
       "description": "Quantiles over all pods.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 39,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "histogram_quantile(0.5, sum by (le) (rate(flower_log_flush_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval])))",
         "legendFormat": "p50",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "histogram_quantile(0.99, sum by (le) (rate(flower_log_flush_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval])))",
         "legendFormat": "p99",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 23,
       "type": "timeseries",
       "title": "Checkpoint duration",
       "description": "Quantiles over all pods.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 39,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "histogram_quantile(0.5, sum by (le) (rate(flower_checkpoint_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval])))",
         "legendFormat": "p50",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "histogram_quantile(0.99, sum by (le) (rate(flower_checkpoint_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval])))",
         "legendFormat": "p99",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 24,
       "type": "timeseries",
       "title": "Log positions",
       "description": "Last committed and last purged index.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 39,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (flower_group) (flower_log_committed_index{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}} committed",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (flower_group) (flower_purged_index{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}} purged",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 29,
       "type": "row",
       "title": "Derived values, query cache, watches",
       "gridPos": {
        "x": 0,
        "y": 47,
        "w": 24,
        "h": 1
       },
       "collapsed": false,
       "panels": []
      },
      {
       "id": 30,
       "type": "timeseries",
       "title": "Derived values per mutation",
       "description": "Derived values evaluated, among mutations that evaluate at least one.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 48,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "ceil(histogram_quantile(0.5, sum by (le) (rate(flower_propagation_cells_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))))",
         "legendFormat": "p50",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "ceil(histogram_quantile(0.99, sum by (le) (rate(flower_propagation_cells_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))))",
         "legendFormat": "p99",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 31,
       "type": "timeseries",
       "title": "Propagation depth",
       "description": "Depth of the deepest derived value updated by a mutation; at most 128.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 48,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "ceil(histogram_quantile(0.5, sum by (le) (rate(flower_propagation_height_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))))",
         "legendFormat": "p50",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "ceil(histogram_quantile(0.99, sum by (le) (rate(flower_propagation_height_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))))",
         "legendFormat": "p99",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 32,
       "type": "timeseries",
       "title": "Conflicts",
       "description": "Mutations re-executed per second because of a concurrent write.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 48,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(rate(flower_mutation_conflicts_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "retries",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "ops",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 33,
       "type": "timeseries",
       "title": "Query cache hit ratio",
       "description": "Fraction of queries served from the cache.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 56,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(rate(flower_query_cache_hits_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval])) / (sum(rate(flower_query_cache_hits_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval])) + sum(rate(flower_query_cache_misses_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval])))",
         "legendFormat": "hits",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "percentunit",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 34,
       "type": "timeseries",
       "title": "Query evaluations",
       "description": "Per second, for calls and watches. Identical concurrent queries share one evaluation.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 56,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (pod) (rate(flower_query_evaluations_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "ops",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 35,
       "type": "timeseries",
       "title": "Watches",
       "description": "Open watches, distinct watched queries, and updates sent per second.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 56,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(flower_watches{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "watches",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(flower_watched_queries{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "queries",
         "refId": "B"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(rate(flower_watch_steps_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "updates/s",
         "refId": "C"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 25,
       "type": "row",
       "title": "Operator",
       "gridPos": {
        "x": 0,
        "y": 64,
        "w": 24,
        "h": 1
       },
       "collapsed": false,
       "panels": []
      },
      {
       "id": 26,
       "type": "timeseries",
       "title": "Reconciliations by outcome",
       "description": "Per second, over all FlowerClusters.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 65,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (outcome) (rate(flower_operator_passes_total[$__rate_interval]))",
         "legendFormat": "{{outcome}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "ops",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 27,
       "type": "timeseries",
       "title": "Operator steps",
       "description": "Steps taken across all FlowerClusters.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 65,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (step, outcome) (increase(flower_operator_steps_total[$__rate_interval]))",
         "legendFormat": "{{step}} {{outcome}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 28,
       "type": "timeseries",
       "title": "Reconciliation and watch errors",
       "description": "Per second.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 65,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (category) (rate(flower_operator_errors_total[$__rate_interval]))",
         "legendFormat": "{{category}}",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(rate(flower_operator_watch_errors_total[$__rate_interval]))",
         "legendFormat": "watch",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "ops",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 36,
       "type": "row",
       "title": "Timers and queues",
       "gridPos": {
        "x": 0,
        "y": 73,
        "w": 24,
        "h": 1
       },
       "collapsed": false,
       "panels": []
      },
      {
       "id": 37,
       "type": "timeseries",
       "title": "Timers",
       "description": "Pending and failed timers and cron runs.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 74,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "min by (flower_group, timer, state) (flower_timers{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}} {{timer}} {{state}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 38,
       "type": "timeseries",
       "title": "Timer runs",
       "description": "Per second.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 74,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (outcome) (rate(flower_timer_runs_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "{{outcome}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "ops",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 39,
       "type": "timeseries",
       "title": "Timer lateness",
       "description": "Time from due to committed, and the age of timers that have not run yet.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 74,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "histogram_quantile(0.99, sum by (le) (rate(flower_timer_lateness_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval])))",
         "legendFormat": "p99",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "min by (flower_group, timer) (flower_timer_overdue_seconds{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}} {{timer}} overdue",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 40,
       "type": "timeseries",
       "title": "Queue depth",
       "description": "Pending messages include delayed and leased ones.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 82,
        "w": 12,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "min by (flower_group, queue, state) (flower_queue_messages{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}} {{queue}} {{state}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 41,
       "type": "timeseries",
       "title": "Oldest message",
       "description": "Longest time that an available message has waited for a worker.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 12,
        "y": 82,
        "w": 12,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "min by (flower_group, queue) (flower_queue_oldest_age_seconds{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}} {{queue}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 42,
       "type": "row",
       "title": "Groups and partitions",
       "gridPos": {
        "x": 0,
        "y": 90,
        "w": 24,
        "h": 1
       },
       "collapsed": false,
       "panels": []
      },
      {
       "id": 43,
       "type": "timeseries",
       "title": "Calls by group",
       "description": "Queries and mutations that each group serves.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 91,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (flower_group) (rate(flower_function_calls_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", kind=~\"query|mutation\"}[$__rate_interval]))",
         "legendFormat": "g{{flower_group}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "reqps",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 44,
       "type": "timeseries",
       "title": "Proxied requests",
       "description": "Requests that a pod passed on to another group.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 91,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (flower_group) (rate(flower_proxied_requests_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "g{{flower_group}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "reqps",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 45,
       "type": "timeseries",
       "title": "Quorum margin by group",
       "description": "Voters that can fail without losing the quorum; -1 if it is lost.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 91,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "min by (flower_group) (flower_operator_group_quorum_margin{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 46,
       "type": "timeseries",
       "title": "Partitions",
       "description": "Named partitions in each group.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 99,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (flower_group) (flower_partitions{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 47,
       "type": "timeseries",
       "title": "Partition deployments",
       "description": "Partitions that are switching to the current application, or rejected it.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 99,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (flower_group) (flower_partitions_deploying{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}} deploying",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (flower_group) (flower_partitions_failed{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}} failed",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 48,
       "type": "timeseries",
       "title": "Stored data by group",
       "description": "Key and value bytes on the largest replica.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 99,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (flower_group) (flower_stored_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 49,
       "type": "row",
       "title": "Backups and TLS",
       "gridPos": {
        "x": 0,
        "y": 107,
        "w": 24,
        "h": 1
       },
       "collapsed": false,
       "panels": []
      },
      {
       "id": 50,
       "type": "timeseries",
       "title": "Unarchived writes",
       "description": "Age of the oldest write that cannot be restored yet. Needs spec.backup.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 108,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (flower_group) (flower_backup_unarchived_seconds{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 51,
       "type": "timeseries",
       "title": "Backup age",
       "description": "Time since the last snapshot, the last drill, and the start of the recoverable window.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 108,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "min by (flower_group) (time() - flower_backup_last_snapshot_timestamp_seconds{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}} snapshot",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "min by (flower_group) (time() - flower_backup_last_drill_timestamp_seconds{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}} drill",
         "refId": "B"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "min by (flower_group) (time() - flower_backup_window_start_timestamp_seconds{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}} window",
         "refId": "C"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 52,
       "type": "timeseries",
       "title": "Backup uploads",
       "description": "Compressed bytes sent to the backup store.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 108,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (flower_group) (rate(flower_backup_uploaded_bytes_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "g{{flower_group}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "Bps",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 53,
       "type": "timeseries",
       "title": "Backup failures",
       "description": "1 while archiving fails, or if the last restore drill failed.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 116,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (flower_group) (flower_backup_failing{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}} archiving",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (flower_group) (flower_backup_drill_failed{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "g{{flower_group}} drill",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 54,
       "type": "timeseries",
       "title": "Certificate lifetime",
       "description": "Time until the loaded certificate expires. Needs spec.tls.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 116,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "min by (pod) (flower_tls_certificate_expiry_timestamp_seconds{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"} - time())",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 55,
       "type": "timeseries",
       "title": "TLS failures",
       "description": "Failed handshakes, and pods that rejected their TLS files.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 116,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(increase(flower_tls_handshake_failures_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "handshakes",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(flower_tls_reload_failing{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "pods with rejected files",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      }
     ]
    }
---
# Source: flower-operator/templates/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: flower-operator-dashboard-footprint
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
    grafana_dashboard: "1"
data:
  flower-footprint.json: |-
    {
     "uid": "flower-footprint",
     "title": "Flower / Footprint",
     "description": "Memory, cache, log, snapshot and disk usage of one cluster.",
     "tags": [
      "flower"
     ],
     "editable": true,
     "schemaVersion": 39,
     "version": 1,
     "refresh": "30s",
     "time": {
      "from": "now-1h",
      "to": "now"
     },
     "timezone": "",
     "links": [
      {
       "type": "dashboards",
       "title": "Flower",
       "tags": [
        "flower"
       ],
       "asDropdown": false,
       "includeVars": true,
       "keepTime": true
      }
     ],
     "templating": {
      "list": [
       {
        "name": "datasource",
        "type": "datasource",
        "label": "Data source",
        "query": "prometheus",
        "refresh": 1
       },
       {
        "name": "namespace",
        "type": "query",
        "label": "Namespace",
        "datasource": {
         "type": "prometheus",
         "uid": "${datasource}"
        },
        "query": "label_values(flower_is_leader, namespace)",
        "refresh": 2,
        "sort": 1,
        "includeAll": false,
        "multi": false
       },
       {
        "name": "cluster",
        "type": "query",
        "label": "Cluster",
        "datasource": {
         "type": "prometheus",
         "uid": "${datasource}"
        },
        "query": "label_values(flower_is_leader{namespace=\"$namespace\"}, flower_cluster)",
        "refresh": 2,
        "sort": 1,
        "includeAll": false,
        "multi": false
       },
       {
        "name": "group",
        "type": "query",
        "label": "Group",
        "datasource": {
         "type": "prometheus",
         "uid": "${datasource}"
        },
        "query": "label_values(flower_is_leader{namespace=\"$namespace\", flower_cluster=\"$cluster\"}, flower_group)",
        "refresh": 2,
        "sort": 3,
        "includeAll": true,
        "multi": true,
        "allValue": ".*",
        "current": {
         "text": "All",
         "value": "$__all"
        }
       }
      ]
     },
     "annotations": {
      "list": []
     },
     "panels": [
      {
       "id": 1,
       "type": "stat",
       "title": "Memory per stored byte",
       "description": "Highest ratio of resident memory to stored bytes.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 0,
        "w": 4,
        "h": 4
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max(flower_resident_per_stored_ratio{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short"
        },
        "overrides": []
       },
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        },
        "colorMode": "none"
       }
      },
      {
       "id": 2,
       "type": "stat",
       "title": "File size per stored byte",
       "description": "Highest ratio of state file size to stored bytes.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 4,
        "y": 0,
        "w": 4,
        "h": 4
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max(flower_file_per_stored_ratio{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short"
        },
        "overrides": []
       },
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        },
        "colorMode": "none"
       }
      },
      {
       "id": 3,
       "type": "stat",
       "title": "Stored data",
       "description": "Key and value bytes of one replica of each group.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 0,
        "w": 4,
        "h": 4
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(max by (flower_group) (flower_stored_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}))",
         "legendFormat": "",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes"
        },
        "overrides": []
       },
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        },
        "colorMode": "none"
       }
      },
      {
       "id": 4,
       "type": "stat",
       "title": "Total resident memory",
       "description": "Sum over all replicas.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 12,
        "y": 0,
        "w": 4,
        "h": 4
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(flower_resident_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes"
        },
        "overrides": []
       },
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        },
        "colorMode": "none"
       }
      },
      {
       "id": 5,
       "type": "stat",
       "title": "Minimum free disk",
       "description": "Lowest free space above the reserve on any replica.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 0,
        "w": 4,
        "h": 4
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "min(flower_disk_free_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"} - flower_disk_reserve_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "thresholds": {
          "mode": "absolute",
          "steps": [
           {
            "color": "red",
            "value": null
           },
           {
            "color": "orange",
            "value": 67108864
           },
           {
            "color": "green",
            "value": 1073741824
           }
          ]
         }
        },
        "overrides": []
       },
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        },
        "colorMode": "background"
       }
      },
      {
       "id": 6,
       "type": "stat",
       "title": "OOM kills",
       "description": "Total since the FlowerCluster was created, counted by the operator.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 20,
        "y": 0,
        "w": 4,
        "h": 4
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max(flower_operator_cluster_oom_kills_total{namespace=\"$namespace\", flower_cluster=\"$cluster\"})",
         "legendFormat": "",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "thresholds": {
          "mode": "absolute",
          "steps": [
           {
            "color": "green",
            "value": null
           },
           {
            "color": "red",
            "value": 1
           }
          ]
         }
        },
        "overrides": []
       },
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        },
        "colorMode": "background"
       }
      },
      {
       "id": 7,
       "type": "row",
       "title": "Memory",
       "gridPos": {
        "x": 0,
        "y": 4,
        "w": 24,
        "h": 1
       },
       "collapsed": false,
       "panels": []
      },
      {
       "id": 8,
       "type": "timeseries",
       "title": "Resident memory and limit",
       "description": "Each pod against its container limit.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 5,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (pod) (flower_resident_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{pod}}",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max(flower_cgroup_limit_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "limit",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 9,
       "type": "timeseries",
       "title": "Container usage and limit",
       "description": "Includes the kernel's file cache, which is reclaimed under pressure.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 5,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (pod) (flower_cgroup_usage_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{pod}}",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max(flower_cgroup_limit_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "limit",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 10,
       "type": "timeseries",
       "title": "Memory budget",
       "description": "Memory allotted to each component at startup.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 5,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (part) (flower_memory_plan_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{part}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 20,
          "stacking": {
           "mode": "normal"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 11,
       "type": "timeseries",
       "title": "Page cache",
       "description": "By file; maximum over pods.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 13,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (file) (flower_page_cache_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{file}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 12,
       "type": "timeseries",
       "title": "Value cache",
       "description": "Parsed values, by pod.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 13,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (pod) (flower_value_cache_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 13,
       "type": "timeseries",
       "title": "JavaScript heaps",
       "description": "All workers of a pod.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 13,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (pod) (flower_javascript_heap_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 14,
       "type": "timeseries",
       "title": "In-memory log",
       "description": "Recent log entries held in memory.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 21,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (pod) (flower_log_tail_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 15,
       "type": "timeseries",
       "title": "Page cache hits and misses",
       "description": "Per second, all pods.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 21,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (file) (rate(flower_page_cache_hits_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "hits {{file}}",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (file) (rate(flower_page_cache_misses_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "misses {{file}}",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "ops",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 16,
       "type": "timeseries",
       "title": "Value cache hits and misses",
       "description": "Per second, all pods.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 21,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(rate(flower_value_cache_hits_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "hits",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(rate(flower_value_cache_misses_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "misses",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "ops",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 17,
       "type": "timeseries",
       "title": "Stuck workers",
       "description": "Worker threads still running a call after its deadline.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 29,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (pod) (flower_javascript_workers_stuck{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 18,
       "type": "timeseries",
       "title": "Oldest read transaction",
       "description": "Long read transactions prevent the reuse of old pages.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 29,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (pod) (flower_view_oldest_age_seconds{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 19,
       "type": "timeseries",
       "title": "Page cache evictions",
       "description": "Per second, all pods.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 29,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (file) (rate(flower_page_cache_evictions_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "{{file}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "ops",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 20,
       "type": "row",
       "title": "Disk",
       "gridPos": {
        "x": 0,
        "y": 37,
        "w": 24,
        "h": 1
       },
       "collapsed": false,
       "panels": []
      },
      {
       "id": 21,
       "type": "timeseries",
       "title": "Free space and reserve",
       "description": "By pod.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 38,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (pod) (flower_disk_free_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{pod}}",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max(flower_disk_reserve_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "reserve",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 22,
       "type": "timeseries",
       "title": "File sizes",
       "description": "By file; maximum over pods.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 38,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (file) (flower_file_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{file}}",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (file) (flower_file_allocated_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{file}} allocated",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 23,
       "type": "timeseries",
       "title": "Fragmentation",
       "description": "Free pages and unused bytes in the others. Estimated for files above 32 MiB.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 38,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (file) (flower_file_fragmented_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{file}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 24,
       "type": "timeseries",
       "title": "Bytes written by mutations",
       "description": "Per second, before any amplification.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 46,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(rate(flower_mutation_written_bytes_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "written",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "Bps",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 25,
       "type": "timeseries",
       "title": "Records by class",
       "description": "Maximum over pods.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 46,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (class) (max by (flower_group, class) (flower_records{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}))",
         "legendFormat": "{{class}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 20,
          "stacking": {
           "mode": "normal"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 26,
       "type": "timeseries",
       "title": "Receipts",
       "description": "Mutation results stored for idempotent retries.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 46,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(max by (flower_group) (flower_receipts{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}))",
         "legendFormat": "receipts",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 27,
       "type": "timeseries",
       "title": "Receipt size",
       "description": "Largest replica, summed over the groups.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 54,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(max by (flower_group) (flower_receipt_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}))",
         "legendFormat": "receipts",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 28,
       "type": "timeseries",
       "title": "Snapshot transfers",
       "description": "Sent and received.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 54,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(increase(flower_images_sent_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "sent",
         "refId": "A"
        },
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum(increase(flower_images_received_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "received",
         "refId": "B"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 29,
       "type": "timeseries",
       "title": "Snapshot bytes remaining",
       "description": "Bytes that the leader has yet to send to members that are catching up.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 54,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max(flower_operator_cluster_image_remaining_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\"})",
         "legendFormat": "remaining",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 30,
       "type": "timeseries",
       "title": "Snapshot progress",
       "description": "Fraction sent, by sending pod.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 62,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (pod) (flower_snapshot_progress_ratio{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "percentunit",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 31,
       "type": "timeseries",
       "title": "Snapshot time left",
       "description": "Estimate, by sending pod.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 62,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (pod) (flower_snapshot_remaining_seconds{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 32,
       "type": "timeseries",
       "title": "Space reclaimed",
       "description": "Reduction of the state file by its last compaction.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 62,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (pod) (flower_compaction_reclaimed_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 33,
       "type": "timeseries",
       "title": "Time until full",
       "description": "Forecast, capped at 90 days. A volume without a forecast is shown at the cap.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 70,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "min by (pod) (clamp_max(flower_disk_until_full_seconds{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}, 90 * 86400) or flower_disk_free_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"} * 0 + 90 * 86400)",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 34,
       "type": "timeseries",
       "title": "Recommended memory",
       "description": "Limit suggested by the cache hit rate, or the current limit until there are enough reads.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 70,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (pod) (flower_recommended_memory_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}) or max by (pod) (flower_cgroup_limit_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 35,
       "type": "timeseries",
       "title": "Workers",
       "description": "JavaScript worker threads.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 70,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (pod) (flower_workers{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "bottom",
         "calcs": [
          "lastNotNull",
          "max"
         ]
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      }
     ]
    }
---
# Source: flower-operator/templates/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: flower-operator-dashboard-functions
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
    grafana_dashboard: "1"
data:
  flower-functions.json: |-
    {
     "uid": "flower-functions",
     "title": "Flower / Functions",
     "description": "The rate, errors, latency and reads of an application's functions, over all partitions.",
     "tags": [
      "flower"
     ],
     "editable": true,
     "schemaVersion": 39,
     "version": 1,
     "refresh": "30s",
     "time": {
      "from": "now-1h",
      "to": "now"
     },
     "timezone": "",
     "links": [
      {
       "type": "dashboards",
       "title": "Flower",
       "tags": [
        "flower"
       ],
       "asDropdown": false,
       "includeVars": true,
       "keepTime": true
      }
     ],
     "templating": {
      "list": [
       {
        "name": "datasource",
        "type": "datasource",
        "label": "Data source",
        "query": "prometheus",
        "refresh": 1
       },
       {
        "name": "namespace",
        "type": "query",
        "label": "Namespace",
        "datasource": {
         "type": "prometheus",
         "uid": "${datasource}"
        },
        "query": "label_values(flower_is_leader, namespace)",
        "refresh": 2,
        "sort": 1,
        "includeAll": false,
        "multi": false
       },
       {
        "name": "cluster",
        "type": "query",
        "label": "Cluster",
        "datasource": {
         "type": "prometheus",
         "uid": "${datasource}"
        },
        "query": "label_values(flower_is_leader{namespace=\"$namespace\"}, flower_cluster)",
        "refresh": 2,
        "sort": 1,
        "includeAll": false,
        "multi": false
       },
       {
        "name": "group",
        "type": "query",
        "label": "Group",
        "datasource": {
         "type": "prometheus",
         "uid": "${datasource}"
        },
        "query": "label_values(flower_is_leader{namespace=\"$namespace\", flower_cluster=\"$cluster\"}, flower_group)",
        "refresh": 2,
        "sort": 3,
        "includeAll": true,
        "multi": true,
        "allValue": ".*",
        "current": {
         "text": "All",
         "value": "$__all"
        }
       }
      ]
     },
     "annotations": {
      "list": []
     },
     "panels": [
      {
       "id": 1,
       "type": "timeseries",
       "title": "Calls",
       "description": "The ten functions with the most calls. Queries include cache hits.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 0,
        "w": 12,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "topk(10, sum by (function) (rate(flower_function_calls_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval])))",
         "legendFormat": "{{function}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "reqps",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "right",
         "calcs": [
          "lastNotNull",
          "max"
         ],
         "sortBy": "Last *",
         "sortDesc": true
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 2,
       "type": "timeseries",
       "title": "Failures",
       "description": "Calls that failed with anything but a declared fault. `flower logs --failed` shows why.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 12,
        "y": 0,
        "w": 12,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "topk(10, sum by (function) (rate(flower_function_calls_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", outcome=\"failed\"}[$__rate_interval])))",
         "legendFormat": "{{function}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "reqps",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "right",
         "calcs": [
          "lastNotNull",
          "max"
         ],
         "sortBy": "Last *",
         "sortDesc": true
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 3,
       "type": "timeseries",
       "title": "Latency, p99",
       "description": "The ten slowest functions, including waits for a worker, a commit or another service.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 8,
        "w": 12,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "topk(10, histogram_quantile(0.99, sum by (function, le) (rate(flower_function_duration_seconds_bucket{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))) >= 0)",
         "legendFormat": "{{function}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "right",
         "calcs": [
          "lastNotNull",
          "max"
         ],
         "sortBy": "Last *",
         "sortDesc": true
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 4,
       "type": "timeseries",
       "title": "Time spent",
       "description": "Seconds of call duration per second: the functions that are both slow and frequent.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 12,
        "y": 8,
        "w": 12,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "topk(10, sum by (function) (rate(flower_function_duration_seconds_sum{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval])))",
         "legendFormat": "{{function}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "right",
         "calcs": [
          "lastNotNull",
          "max"
         ],
         "sortBy": "Last *",
         "sortDesc": true
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 5,
       "type": "timeseries",
       "title": "Rows read",
       "description": "Rows and index entries read. A high rate at few calls suggests a missing index.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 16,
        "w": 12,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "topk(10, sum by (function) (rate(flower_function_rows_read_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval])))",
         "legendFormat": "{{function}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "rowsps",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "right",
         "calcs": [
          "lastNotNull",
          "max"
         ],
         "sortBy": "Last *",
         "sortDesc": true
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 6,
       "type": "timeseries",
       "title": "Declared faults",
       "description": "Calls that the application rejected.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 12,
        "y": 16,
        "w": 12,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "topk(10, sum by (function) (rate(flower_function_calls_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", outcome=\"fault\"}[$__rate_interval])))",
         "legendFormat": "{{function}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "reqps",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "right",
         "calcs": [
          "lastNotNull",
          "max"
         ],
         "sortBy": "Last *",
         "sortDesc": true
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 7,
       "type": "timeseries",
       "title": "Running actions",
       "description": "Actions and endpoints that are running or waiting. FLOWER_LIMIT_ACTIONS limits them on each node.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 24,
        "w": 12,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (pod) (flower_actions_running{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{pod}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "right",
         "calcs": [
          "lastNotNull",
          "max"
         ],
         "sortBy": "Last *",
         "sortDesc": true
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      }
     ]
    }
---
# Source: flower-operator/templates/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: flower-operator-dashboard-tenants
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
    grafana_dashboard: "1"
data:
  flower-tenants.json: |-
    {
     "uid": "flower-tenants",
     "title": "Flower / Tenants",
     "description": "The partitions of one cluster that use the most disk, CPU, calls and watches, and their quotas.",
     "tags": [
      "flower"
     ],
     "editable": true,
     "schemaVersion": 39,
     "version": 1,
     "refresh": "30s",
     "time": {
      "from": "now-1h",
      "to": "now"
     },
     "timezone": "",
     "links": [
      {
       "type": "dashboards",
       "title": "Flower",
       "tags": [
        "flower"
       ],
       "asDropdown": false,
       "includeVars": true,
       "keepTime": true
      }
     ],
     "templating": {
      "list": [
       {
        "name": "datasource",
        "type": "datasource",
        "label": "Data source",
        "query": "prometheus",
        "refresh": 1
       },
       {
        "name": "namespace",
        "type": "query",
        "label": "Namespace",
        "datasource": {
         "type": "prometheus",
         "uid": "${datasource}"
        },
        "query": "label_values(flower_is_leader, namespace)",
        "refresh": 2,
        "sort": 1,
        "includeAll": false,
        "multi": false
       },
       {
        "name": "cluster",
        "type": "query",
        "label": "Cluster",
        "datasource": {
         "type": "prometheus",
         "uid": "${datasource}"
        },
        "query": "label_values(flower_is_leader{namespace=\"$namespace\"}, flower_cluster)",
        "refresh": 2,
        "sort": 1,
        "includeAll": false,
        "multi": false
       },
       {
        "name": "group",
        "type": "query",
        "label": "Group",
        "datasource": {
         "type": "prometheus",
         "uid": "${datasource}"
        },
        "query": "label_values(flower_is_leader{namespace=\"$namespace\", flower_cluster=\"$cluster\"}, flower_group)",
        "refresh": 2,
        "sort": 3,
        "includeAll": true,
        "multi": true,
        "allValue": ".*",
        "current": {
         "text": "All",
         "value": "$__all"
        }
       }
      ]
     },
     "annotations": {
      "list": []
     },
     "panels": [
      {
       "id": 1,
       "type": "timeseries",
       "title": "Stored data",
       "description": "The ten largest partitions of each group, and _. One replica, without receipts.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 0,
        "w": 12,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (partition) (flower_partition_stored_bytes{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{partition}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "right",
         "calcs": [
          "lastNotNull",
          "max"
         ],
         "sortBy": "Last *",
         "sortDesc": true
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 2,
       "type": "timeseries",
       "title": "CPU time",
       "description": "Worker time over the last minute, in cores, from the ten busiest partitions of each node.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 12,
        "y": 0,
        "w": 12,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (partition) (flower_partition_cpu_cores{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{partition}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "right",
         "calcs": [
          "lastNotNull",
          "max"
         ],
         "sortBy": "Last *",
         "sortDesc": true
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 3,
       "type": "timeseries",
       "title": "Calls",
       "description": "Admitted calls over the last minute, from the ten busiest partitions of each node.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 8,
        "w": 12,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (partition) (flower_partition_calls_per_second{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{partition}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "reqps",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "right",
         "calcs": [
          "lastNotNull",
          "max"
         ],
         "sortBy": "Last *",
         "sortDesc": true
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 4,
       "type": "timeseries",
       "title": "Open watches",
       "description": "From the ten partitions with the most watches on each node.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 12,
        "y": 8,
        "w": 12,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (partition) (flower_partition_watches{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{partition}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "right",
         "calcs": [
          "lastNotNull",
          "max"
         ],
         "sortBy": "Last *",
         "sortDesc": true
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 5,
       "type": "timeseries",
       "title": "Storage quota used",
       "description": "The partitions that are closest to their quota of stored bytes.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 16,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (partition) (flower_partition_quota_used_ratio{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", quota=\"storage\"})",
         "legendFormat": "{{partition}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "percentunit",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "right",
         "calcs": [
          "lastNotNull",
          "max"
         ],
         "sortBy": "Last *",
         "sortDesc": true
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 6,
       "type": "timeseries",
       "title": "Call quota used",
       "description": "The average over the last minute, on the node where it is highest. Bursts can be refused below 100%.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 8,
        "y": 16,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (partition) (flower_partition_quota_used_ratio{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", quota=\"calls\"})",
         "legendFormat": "{{partition}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "percentunit",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "right",
         "calcs": [
          "lastNotNull",
          "max"
         ],
         "sortBy": "Last *",
         "sortDesc": true
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 7,
       "type": "timeseries",
       "title": "Watch quota used",
       "description": "On the node where it is highest.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 16,
        "y": 16,
        "w": 8,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "max by (partition) (flower_partition_quota_used_ratio{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\", quota=\"watches\"})",
         "legendFormat": "{{partition}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "percentunit",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "right",
         "calcs": [
          "lastNotNull",
          "max"
         ],
         "sortBy": "Last *",
         "sortDesc": true
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 8,
       "type": "timeseries",
       "title": "Refusals by partition",
       "description": "Requests and timer runs that a quota refused in the last minute.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 0,
        "y": 24,
        "w": 12,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (partition, quota) (flower_partition_refusals_per_second{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"})",
         "legendFormat": "{{partition}}: {{quota}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "reqps",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "right",
         "calcs": [
          "lastNotNull",
          "max"
         ],
         "sortBy": "Last *",
         "sortDesc": true
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      },
      {
       "id": 9,
       "type": "timeseries",
       "title": "Refusals by quota",
       "description": "In all partitions.",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "x": 12,
        "y": 24,
        "w": 12,
        "h": 8
       },
       "targets": [
        {
         "datasource": {
          "type": "prometheus",
          "uid": "${datasource}"
         },
         "expr": "sum by (quota) (rate(flower_quota_refusals_total{namespace=\"$namespace\", flower_cluster=\"$cluster\", flower_group=~\"$group\"}[$__rate_interval]))",
         "legendFormat": "{{quota}}",
         "refId": "A"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "reqps",
         "custom": {
          "fillOpacity": 5,
          "stacking": {
           "mode": "none"
          },
          "showPoints": "never"
         },
         "min": 0
        },
        "overrides": []
       },
       "options": {
        "legend": {
         "displayMode": "table",
         "placement": "right",
         "calcs": [
          "lastNotNull",
          "max"
         ],
         "sortBy": "Last *",
         "sortDesc": true
        },
        "tooltip": {
         "mode": "multi"
        }
       }
      }
     ]
    }
---
# Source: flower-operator/templates/aggregated-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: flower-operator-view
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [flowerdb.dev]
    resources: [flowerclusters, flowerclusters/status, flowerclusters/scale, flowerbackups, flowerpartitions, flowerrestores]
    verbs: [get, list, watch]
---
# Source: flower-operator/templates/aggregated-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: flower-operator-edit
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
  - apiGroups: [flowerdb.dev]
    resources: [flowerclusters, flowerclusters/status, flowerclusters/scale, flowerbackups, flowerpartitions, flowerrestores]
    verbs: [get, list, watch]
  - apiGroups: [flowerdb.dev]
    resources: [flowerclusters, flowerclusters/scale, flowerbackups, flowerpartitions, flowerrestores]
    verbs: [create, update, patch, delete, deletecollection]
---
# Source: flower-operator/templates/aggregated-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: flower-operator-admin
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [flowerdb.dev]
    resources: [flowerclusters, flowerclusters/status, flowerclusters/scale, flowerbackups, flowerpartitions, flowerrestores]
    verbs: [get, list, watch]
  - apiGroups: [flowerdb.dev]
    resources: [flowerclusters, flowerclusters/scale, flowerbackups, flowerpartitions, flowerrestores]
    verbs: [create, update, patch, delete, deletecollection]
---
# Source: flower-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: flower-operator
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
rules:
  # Reconcile FlowerClusters. Patch is for the finalizer.
  - apiGroups: [flowerdb.dev]
    resources: [flowerclusters]
    verbs: [get, list, watch, patch]
  # Take on-demand backups, and restore single partitions.
  - apiGroups: [flowerdb.dev]
    resources: [flowerbackups, flowerrestores]
    verbs: [list, watch]
  # Reconcile FlowerPartitions. Patch is for the finalizer.
  - apiGroups: [flowerdb.dev]
    resources: [flowerpartitions]
    verbs: [list, watch, patch]
  # Write the status of all four kinds.
  - apiGroups: [flowerdb.dev]
    resources: [flowerclusters/status, flowerbackups/status, flowerpartitions/status, flowerrestores/status]
    verbs: [update]
  # Manage the StatefulSet. Server-side apply needs both create and patch. Delete is for recreating
  # it, without its pods, when the claim template changes, and for a removed group.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  # Manage the client, leader and peer Services and the pods' ServiceAccount.
  - apiGroups: [""]
    resources: [services, serviceaccounts]
    verbs: [get, list, watch, create, patch]
  # Delete the Services of a removed group.
  - apiGroups: [""]
    resources: [services]
    verbs: [delete]
  # Limit drains to one member at a time. Delete is for a removed group.
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  # Watch and label pods, and restart unready ones. Create is used only for dry runs, to check
  # that a replacement would be admitted.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch, create, patch, delete]
  # Restart ready pods by eviction, which respects the disruption budget.
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # Change CPU and memory without a restart.
  - apiGroups: [""]
    resources: [pods/resize]
    verbs: [patch]
  # Expand claims, set their labels and owners, and delete those of removed or replaced members.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list, watch, patch, delete]
  # Read application bundles. Only metadata is watched.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, list, watch]
  # Read or generate the token and TLS Secrets, and keep the generated ones current.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch]
  # The admission plugin OwnerReferencesPermissionEnforcement lets only those who may delete an object
  # change its owners, as volumeClaims.whenDeleted and adoption do. The operator deletes neither kind.
  - apiGroups: [""]
    resources: [secrets, serviceaccounts]
    verbs: [delete]
  # Manage the optional NetworkPolicy.
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, create, patch, delete]
  # Manage the routes of spec.expose.
  - apiGroups: [networking.k8s.io]
    resources: [ingresses]
    verbs: [get, create, patch, delete]
  # The same for the Gateway API.
  - apiGroups: [gateway.networking.k8s.io]
    resources: [httproutes]
    verbs: [get, create, patch, delete]
  # Delete the LoadBalancer Service when it is removed from spec.expose.
  - apiGroups: [""]
    resources: [services]
    verbs: [delete]
  # Publish events.
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  # Manage each cluster's PodMonitor.
  - apiGroups: [monitoring.coreos.com]
    resources: [podmonitors]
    verbs: [get, create, patch, delete]
---
# Source: flower-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: flower-operator-volumes
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
rules:
  # Detect a local volume whose node was deleted, so that its member can be replaced.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
  # The same, and move leaders off cordoned nodes.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list, watch]
  # Check that a class exists, and whether it allows expansion, before replacing a volume.
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [list]
---
# Source: flower-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: flower-operator
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: flower-operator
subjects:
  - kind: ServiceAccount
    name: flower-operator
    namespace: flower-system
---
# Source: flower-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: flower-operator-volumes
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: flower-operator-volumes
subjects:
  - kind: ServiceAccount
    name: flower-operator
    namespace: flower-system
---
# Source: flower-operator/templates/rbac.yaml
# One replica works at a time: the Lease says which.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: flower-operator-lease
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, update]
---
# Source: flower-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: flower-operator-lease
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: flower-operator-lease
subjects:
  - kind: ServiceAccount
    name: flower-operator
    namespace: flower-system
---
# Source: flower-operator/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: flower-operator
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
spec:
  selector:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
  ports:
    - name: http
      port: 8080
      targetPort: http
      protocol: TCP
---
# Source: flower-operator/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: flower-operator
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: flower-operator
      app.kubernetes.io/instance: flower-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: flower-operator
        app.kubernetes.io/instance: flower-operator
        app.kubernetes.io/version: "0.3.0"
        app.kubernetes.io/component: operator
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: flower-operator-0.3.0
    spec:
      serviceAccountName: flower-operator
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        runAsGroup: 65532
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: flower-operator
                    app.kubernetes.io/instance: flower-operator
      containers:
        - name: operator
          image: flowerdb.dev/flower-operator:0.3.0
          imagePullPolicy: IfNotPresent
          args: [run]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: FLOWER_OPERATOR_LEASE
              value: flower-operator
            - name: FLOWER_OPERATOR_WATCH_NAMESPACES
              value: ""
            - name: FLOWER_OPERATOR_NODE_IMAGE
              value: flowerdb.dev/flower:0.3.0
            - name: FLOWER_OPERATOR_LOG
              value: "info,kube_runtime=warn"
          ports:
            - name: http
              containerPort: 8080
              protocol: TCP
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 10
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 5
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 20m
              memory: 48Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
---
# Source: flower-operator/templates/podmonitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: flower-operator
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: flower-operator
      app.kubernetes.io/instance: flower-operator
  podMetricsEndpoints:
    - port: http
      path: /metrics
      # The operator's gauges name the namespace of a cluster, not its own.
      honorLabels: true
---
# Source: flower-operator/templates/prometheusrules.yaml
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: flower-operator
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
spec:
  # Alerts on Flower clusters and their operator. Tests: tests/rules.yaml beside the chart's
  # templates, run by promtool. RUNBOOKS stands for the value monitoring.rules.runbookBase.
  groups:
    - name: flower
      rules:
        - alert: FlowerNoLeader
          # The operator's gauge covers the case in which no member can be scraped. A standby has no leader.
          expr: |
            (
              max by (namespace, flower_cluster, flower_group) (flower_is_leader) == 0
              or
              min by (namespace, flower_cluster, flower_group) (flower_operator_group_quorum_margin) < 0
            )
            unless on (namespace, flower_cluster)
            (flower_operator_cluster_condition{condition="Following"} or flower_standby_lag_seconds)
          for: 30s
          labels:
            severity: critical
          annotations:
            summary: Group {{ $labels.flower_group }} of {{ $labels.namespace }}/{{ $labels.flower_cluster }} has no leader
            description: No leader has a quorum. Mutations and fresh reads are refused.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerNoLeader.md
        - alert: FlowerQuorumAtRisk
          expr: |
            flower_operator_group_quorum_margin == 0
            and on (namespace, flower_cluster, flower_group)
            flower_operator_group_voters > 1
          for: 1m
          labels:
            severity: warning
          annotations:
            summary: Group {{ $labels.flower_group }} of {{ $labels.namespace }}/{{ $labels.flower_cluster }} cannot tolerate another failure
            description: Only a bare majority of the voters is healthy. One more failure stops mutations.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerQuorumAtRisk.md
        - alert: FlowerDiskFillingUp
          expr: flower_disk_until_full_seconds < 4 * 86400
          for: 1h
          labels:
            severity: warning
          annotations:
            summary: The volume of {{ $labels.namespace }}/{{ $labels.pod }} is filling up
            description: At the current growth, it will be full in {{ $value | humanizeDuration }}.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerDiskFillingUp.md
        - alert: FlowerDiskFull
          expr: flower_disk_free_bytes < 2 * flower_disk_reserve_bytes
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: The volume of {{ $labels.namespace }}/{{ $labels.pod }} is nearly full
            description: '{{ $value | humanize1024 }}B are free. Below the reserve, mutations are refused as storage-full.'
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerDiskFull.md
        - alert: FlowerDiskFull
          expr: flower_disk_free_bytes < flower_disk_reserve_bytes
          for: 1m
          labels:
            severity: critical
          annotations:
            summary: The volume of {{ $labels.namespace }}/{{ $labels.pod }} is full
            description: '{{ $value | humanize1024 }}B are free, below the reserve. Mutations are refused if the leader or a majority is out of space.'
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerDiskFull.md
        # It outlasts the member, which the operator can replace within a minute.
        - alert: FlowerStorageDamaged
          expr: |
            max by (namespace, flower_cluster) (
              max_over_time(flower_storage_damaged[30m])
              or
              max_over_time(flower_operator_cluster_condition{condition="Degraded", reason="StorageDamaged"}[30m])
            ) == 1
          labels:
            severity: critical
          annotations:
            summary: A state file of {{ $labels.namespace }}/{{ $labels.flower_cluster }} is damaged
            description: A member has found damage in its data. The operator replaces it if a majority has a sound copy.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerStorageDamaged.md
        # Busy members can be compared only now and then.
        - alert: FlowerStatesDiffer
          expr: max by (namespace, flower_cluster) (max_over_time(flower_operator_cluster_condition{condition="Degraded", reason="StatesDiffer"}[30m])) == 1
          labels:
            severity: critical
          annotations:
            summary: Members of {{ $labels.namespace }}/{{ $labels.flower_cluster }} hold different data
            description: Two members have different state checksums after the same log entry. Neither is replaced.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerStatesDiffer.md
        - alert: FlowerRssNearLimit
          expr: flower_resident_bytes / flower_cgroup_limit_bytes > 0.9
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: '{{ $labels.namespace }}/{{ $labels.pod }} uses {{ $value | humanizePercentage }} of its memory limit'
            description: Resident memory is close to the container limit, at which the process is OOM-killed.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerRssNearLimit.md
        - alert: FlowerOOMKilled
          # The operator's count persists across failovers, so it is compared across its replicas. The
          # node counts only kills that its container survives. kube-state-metrics is optional.
          expr: |
            max by (namespace, flower_cluster) (flower_operator_cluster_oom_kills_total)
              > min by (namespace, flower_cluster) (min_over_time(flower_operator_cluster_oom_kills_total[10m]))
            or
            increase(flower_oom_kills_total[10m]) > 0
            or
            (
              increase(kube_pod_container_status_restarts_total{container="flower"}[10m]) > 0
              and on (namespace, pod, container)
              kube_pod_container_status_last_terminated_reason{reason="OOMKilled"} == 1
            )
          labels:
            severity: critical
          annotations:
            summary: '{{ $labels.namespace }}/{{ or $labels.pod $labels.flower_cluster }} had an OOM kill'
            description: The kernel killed a process in a database container that ran out of memory.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerOOMKilled.md
        - alert: FlowerOperatorDown
          expr: absent(flower_operator_is_leader == 1)
          for: 2m
          labels:
            severity: critical
          annotations:
            summary: The Flower operator is down
            description: No operator replica holds the Lease. Clusters keep serving, but are not repaired, scaled or updated.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerOperatorDown.md
        # Every member reports on timers and queues. The minimum ignores a member that lags.
        - alert: FlowerTimersLate
          expr: min by (namespace, flower_cluster, flower_group, timer) (flower_timer_overdue_seconds) > 60
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: Timer {{ $labels.timer }} of {{ $labels.namespace }}/{{ $labels.flower_cluster }} is late
            description: A due timer has not run for more than a minute.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerTimersLate.md
        - alert: FlowerQueueStalled
          expr: min by (namespace, flower_cluster, flower_group, queue) (flower_queue_oldest_age_seconds) > 600
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: Queue {{ $labels.queue }} of {{ $labels.namespace }}/{{ $labels.flower_cluster }} is stalled
            description: An available message has waited more than ten minutes for a worker.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerQueueStalled.md
        - alert: FlowerQueueBacklog
          expr: |
            min by (namespace, flower_cluster, flower_group, queue) (flower_queue_messages{state="pending"}) > 100000
            and
            min by (namespace, flower_cluster, flower_group, queue) (delta(flower_queue_messages{state="pending"}[15m])) > 0
          for: 30m
          labels:
            severity: warning
          annotations:
            summary: Queue {{ $labels.queue }} of {{ $labels.namespace }}/{{ $labels.flower_cluster }} keeps growing
            description: The queue holds more than 100,000 pending messages.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerQueueBacklog.md
        - alert: FlowerJobsFailed
          expr: |
            min by (namespace, flower_cluster, flower_group, timer) (flower_timers{state="failed"}) > 0
            or
            min by (namespace, flower_cluster, flower_group, queue) (flower_queue_messages{state="failed"}) > 0
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: Jobs of {{ or $labels.timer $labels.queue }} in {{ $labels.namespace }}/{{ $labels.flower_cluster }} have failed
            description: They have used all their attempts and will not run again until they are retried.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerJobsFailed.md
        - alert: FlowerRetryMismatch
          expr: sum by (namespace, flower_cluster) (increase(flower_retry_mismatches_total[1h])) > 0
          labels:
            severity: warning
          annotations:
            summary: An action in {{ $labels.namespace }}/{{ $labels.flower_cluster }} repeated a mutation with different arguments
            description: The repeated call was not applied, so the data may not show what the action did.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerRetryMismatch.md
        - alert: FlowerPartitionsFailed
          expr: min by (namespace, flower_cluster, flower_group) (flower_partitions_failed) > 0
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: Partitions of {{ $labels.namespace }}/{{ $labels.flower_cluster }} rejected the application
            description: They keep serving their previous version.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerPartitionsFailed.md
        - alert: FlowerBackupFailing
          expr: max by (namespace, flower_cluster, flower_group) (flower_backup_failing == 1 or flower_backup_unarchived_seconds > 300)
          for: 2m
          labels:
            severity: critical
          annotations:
            summary: Backups of {{ $labels.namespace }}/{{ $labels.flower_cluster }} are failing
            description: Recent writes may not be recoverable from the backup store.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerBackupFailing.md
        - alert: FlowerBackupGap
          expr: max by (namespace, flower_cluster, flower_group) (flower_backup_gaps > 0 and time() - flower_backup_window_start_timestamp_seconds < 3600)
          labels:
            severity: warning
          annotations:
            summary: The backups of {{ $labels.namespace }}/{{ $labels.flower_cluster }} have a gap
            description: A period that ended within the last hour cannot be restored.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerBackupGap.md
        - alert: FlowerBackupKeyMissing
          expr: max by (namespace, flower_cluster, flower_group) (flower_backup_keys_missing) > 0
          for: 2m
          labels:
            severity: critical
          annotations:
            summary: The backups of {{ $labels.namespace }}/{{ $labels.flower_cluster }} lack an encryption key
            description: Uploads have stopped, or a part of the archive cannot be restored.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerBackupKeyMissing.md
        - alert: FlowerBackupUnverified
          expr: max by (namespace, flower_cluster, flower_group) (flower_backup_drill_failed) == 1
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: A restore drill of {{ $labels.namespace }}/{{ $labels.flower_cluster }} failed
            description: The backup may not be restorable.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerBackupUnverified.md
        - alert: FlowerBackupKeepFailing
          expr: max by (namespace, flower_cluster) (flower_backup_keep_failing) == 1
          for: 15m
          labels:
            severity: warning
          annotations:
            summary: A kept snapshot of {{ $labels.namespace }}/{{ $labels.flower_cluster }} is missing or damaged
            description: A state beyond the recovery window may not be restorable.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerBackupKeepFailing.md
        - alert: FlowerBackupCopyFailing
          expr: max by (namespace, flower_cluster, flower_group) (flower_backup_copy_failing == 1 or flower_backup_copy_lag_seconds > 300)
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: The second backup store of {{ $labels.namespace }}/{{ $labels.flower_cluster }} is behind
            description: Recent writes can be restored only from the first store.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerBackupCopyFailing.md
        - alert: FlowerStandbyBehind
          expr: |
            max by (namespace, flower_cluster) (flower_standby_lag_seconds) > 180
            or
            max by (namespace, flower_cluster) (flower_operator_cluster_condition{condition="Following", reason!~"Hibernated|Paused"}) == 0
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: The standby {{ $labels.namespace }}/{{ $labels.flower_cluster }} is not keeping up
            description: A promotion would lose recent writes, or cannot proceed. The condition Following says why.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerStandbyBehind.md
        - alert: FlowerClockSkewed
          expr: max by (namespace, flower_cluster, flower_group, pod) (flower_clock_skew_seconds) > 5
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: The clock of {{ $labels.namespace }}/{{ $labels.pod }} is wrong
            description: It is {{ $value | humanizeDuration }} from those of a majority of its group.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerClockSkewed.md
        - alert: FlowerTimestampsAhead
          # The minimum ignores a member whose own clock is slow.
          expr: min by (namespace, flower_cluster, flower_group) (flower_clock_commit_lead_seconds) > 60
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: Commit timestamps of {{ $labels.namespace }}/{{ $labels.flower_cluster }} are in the future
            description: tx.now stands still, and restores to recent times are refused.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerTimestampsAhead.md
        - alert: FlowerCertificateExpiring
          # A certificate is renewed with a third of its lifetime left, which may be less than a week.
          expr: |
            (
              min by (namespace, flower_cluster) (flower_tls_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
              unless
              min by (namespace, flower_cluster) (flower_tls_certificate_expiry_timestamp_seconds) - time()
                > max by (namespace, flower_cluster) (flower_operator_cluster_certificate_lifetime_seconds) * 0.3
            )
            or
            min by (namespace, flower_cluster) (flower_tls_ca_expiry_timestamp_seconds) - time() < 30 * 86400
          for: 10m
          labels:
            severity: critical
          annotations:
            summary: A TLS certificate of {{ $labels.namespace }}/{{ $labels.flower_cluster }} expires soon
            description: After it expires, peers, clients and the operator cannot connect.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerCertificateExpiring.md
        - alert: FlowerMisconfigured
          expr: |
            max by (namespace, flower_cluster, condition, reason) (
              flower_operator_cluster_condition{condition=~"Accepted|ReferencesResolved|CertificateValid|VolumesExpandable|RouteAccepted|SidecarsHealthy"} == 0
              or
              flower_operator_cluster_condition{condition="BackupsSuspended", reason="UpgradeRequired"} == 0
              or
              flower_operator_cluster_condition{condition="AppDeployed", reason=~"BundleRefused|BundleTooLarge|PartitionsRejected"} == 0
              or
              flower_operator_cluster_condition{condition=~"MemoryAtRisk|StaleSpec"} == 1
            )
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: '{{ $labels.namespace }}/{{ $labels.flower_cluster }} reports {{ $labels.reason }}'
            description: The message of the condition {{ $labels.condition }} names the object to correct.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerMisconfigured.md
        - alert: FlowerNotReady
          expr: max by (namespace, flower_cluster) (flower_operator_cluster_condition{condition="Ready", reason!="Hibernated"}) == 0
          for: 30m
          labels:
            severity: warning
          annotations:
            summary: '{{ $labels.namespace }}/{{ $labels.flower_cluster }} has not been Ready for 30 minutes'
            description: A change or a repair is slow or stuck. status.plan says what the operator is waiting for.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerNotReady.md
        - alert: FlowerRolledBack
          expr: |
            max by (namespace, flower_cluster, condition, reason) (
              flower_operator_cluster_condition{condition="AppDeployed", reason="RolledBack"} == 0
              or on (namespace, flower_cluster, reason)
              flower_operator_cluster_condition{condition="Stalled", reason=~"RolledBack|RollbackUnsafe"} == 1
            )
          for: 1m
          labels:
            severity: warning
          annotations:
            summary: A new bundle or image of {{ $labels.namespace }}/{{ $labels.flower_cluster }} failed its checks
            description: The spec is not in effect. The message of the condition {{ $labels.condition }} says what failed.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerRolledBack.md
        - alert: FlowerTenantStalled
          expr: max by (namespace, flower_cluster, name, reason) (flower_operator_object_unready_timestamp_seconds{kind="FlowerPartition", state="Stalled"})
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: FlowerPartition {{ $labels.namespace }}/{{ $labels.name }} is stalled with {{ $labels.reason }}
            description: Nothing in its spec is applied until someone corrects it.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerTenantStalled.md
        - alert: FlowerRestoreFailed
          expr: time() - max by (namespace, flower_cluster, name) (flower_operator_object_unready_timestamp_seconds{kind="FlowerRestore", state="Stalled"}) < 86400
          labels:
            severity: warning
          annotations:
            summary: FlowerRestore {{ $labels.namespace }}/{{ $labels.name }} has failed
            description: status.message says why.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerRestoreFailed.md
        - alert: FlowerRestoreFailed
          expr: max by (namespace, flower_cluster, reason) (flower_operator_cluster_condition{condition="Stalled", reason="RestoreFailed"}) == 1
          for: 1m
          labels:
            severity: warning
          annotations:
            summary: '{{ $labels.namespace }}/{{ $labels.flower_cluster }} cannot be restored from its backup'
            description: The cluster serves nothing until then. status.plan.message says why.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerRestoreFailed.md
        - alert: FlowerManualBackupFailed
          expr: time() - max by (namespace, flower_cluster, name) (flower_operator_object_unready_timestamp_seconds{kind="FlowerBackup", state="Stalled"}) < 86400
          labels:
            severity: warning
          annotations:
            summary: FlowerBackup {{ $labels.namespace }}/{{ $labels.name }} has failed
            description: It is not retried. status.message says why.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerManualBackupFailed.md
        - alert: FlowerObjectNotReady
          expr: |
            time() - min by (namespace, flower_cluster, kind, name, reason) (
              flower_operator_object_unready_timestamp_seconds{state="Reconciling", reason!~"Hibernated|Paused"}
            ) > 3600
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: '{{ $labels.kind }} {{ $labels.namespace }}/{{ $labels.name }} has not been Ready for an hour'
            description: Its condition Reconciling says what it is waiting for.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerObjectNotReady.md
        - alert: FlowerQuotaFull
          expr: |
            max by (namespace, flower_cluster, partition, quota) (
              flower_partition_quota_used_ratio{quota="storage"} >= 0.95
              or
              flower_partition_refusals_per_second > 0
            )
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: Partition {{ $labels.partition }} of {{ $labels.namespace }}/{{ $labels.flower_cluster }} is at its {{ $labels.quota }} quota
            description: Its requests are being refused, or soon will be.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerQuotaFull.md
        - alert: FlowerDeletionUnprotected
          expr: |
            count by (namespace, flower_cluster) (
              flower_operator_cluster_condition{condition="DeletionProtected"} == 0
              or
              flower_operator_objects_unprotected > 0
            )
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: The deletion protection of {{ $labels.namespace }}/{{ $labels.flower_cluster }} or its tenants is not enforced
            description: spec.deletionProtection is set, but the API server would delete the object.
            runbook_url: https://flowerdb.dev/docs/runbooks/FlowerDeletionUnprotected.md
---
# Source: flower-operator/templates/tests/cluster.yaml
# `helm test` brings up a cluster of one replica with a small application, calls it through its
# Service, and takes it down with its volume. Nothing here is made before.
apiVersion: v1
kind: ConfigMap
metadata:
  name: flower-operator-test
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "-2"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  app.js: |
    // The application of `helm test`: it writes a row and reads it back.
    import { mutation, t, table } from "@flower/sdk";
    
    table("greetings", { name: t.text(80) });
    
    export const greet = mutation(
      { args: { name: t.text(80) }, returns: t.text(80) },
      (tx, { name }) => {
        const id = tx.greetings.insert({ name });
        return tx.greetings.get(id).name;
      },
    );
---
# Source: flower-operator/templates/tests/cluster.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: flower-operator-test
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # The container ends with an error until the cluster answers; the pod starts once the
  # operator has made the Secret with the tokens.
  backoffLimit: 20
  activeDeadlineSeconds: 240
  template:
    metadata:
      labels:
        app.kubernetes.io/name: flower-operator
        app.kubernetes.io/instance: flower-operator
        app.kubernetes.io/version: "0.3.0"
        app.kubernetes.io/component: operator
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: flower-operator-0.3.0
    spec:
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        runAsGroup: 65532
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: call
          image: flowerdb.dev/flower:0.3.0
          imagePullPolicy: IfNotPresent
          # A mutation: it is answered only by a cluster that has formed and runs the bundle.
          args: [call, greet, '{"name": "helm"}', --timeout, "60"]
          env:
            - name: FLOWER_URL
              value: http://flower-operator-test.flower-system.svc:7700
            - name: FLOWER_AUTH_DIR
              value: /etc/flower/auth
          resources:
            requests:
              cpu: 20m
              memory: 64Mi
            limits:
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: auth
              mountPath: /etc/flower/auth
              readOnly: true
      volumes:
        - name: auth
          secret:
            secretName: flower-operator-test-auth
---
# Source: flower-operator/templates/tests/cluster.yaml
apiVersion: flowerdb.dev/v1alpha1
kind: FlowerCluster
metadata:
  name: flower-operator-test
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.3.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.3.0
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  replicas: 1
  storage:
    size: 1Gi
  pod:
    securityContext:
      fsGroup: 65532
      runAsGroup: 65532
      runAsUser: 65532
  volumeClaims:
    whenDeleted: Delete
  monitoring:
    podMonitor: false
  app:
    bundle:
      configMapKeyRef:
        name: flower-operator-test
        key: app.js
