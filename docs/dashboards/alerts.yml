# Example Prometheus rules for holdfast/opentelemetry. Adjust the thresholds to your workload.
# The first group needs the option `monitor` of instrument() in at least one process.
# The job rules need its option `lockName` to tell jobs apart.
groups:
  - name: holdfast-status
    rules:
      - alert: HoldfastJobFailed
        expr: max by (job, holdfast_job_name) (holdfast_job_failed) > 0
        for: 1m
        annotations:
          summary: "The last run of {{ $labels.holdfast_job_name }} failed. See holdfast jobs."
      - alert: HoldfastJobOverdue
        expr: max by (job, holdfast_job_name) (holdfast_job_overdue) > 0
        for: 1m
        annotations:
          summary: "{{ $labels.holdfast_job_name }} is overdue. See holdfast jobs."
      - alert: HoldfastJobPaused
        # A paused job is neither failed nor overdue, so a forgotten pause needs its own rule.
        expr: >
          max by (job, holdfast_job_name)
            ({__name__=~"holdfast_job_pause_longest(_seconds)?"}) > 86400
        annotations:
          summary: "{{ $labels.holdfast_job_name }} has been paused for over a day."
      - alert: HoldfastJobWithoutSuccess
        # 26 hours, for a job named "nightly".
        expr: >
          time() - max by (job, holdfast_job_name)
            ({__name__=~"holdfast_job_last_success(_seconds)?", holdfast_job_name="nightly"}) > 93600
        annotations:
          summary: "{{ $labels.holdfast_job_name }} has not succeeded for over a day."
      - alert: HoldfastDeadlock
        expr: max by (job) (holdfast_deadlock_count) > 0
        for: 1m
        annotations:
          summary: Calls are waiting for each other. See holdfast status.
      - alert: HoldfastLongWait
        expr: max by (job) ({__name__=~"holdfast_wait_longest(_seconds)?"}) > 300
        annotations:
          summary: A call has waited for a lock for over five minutes. See holdfast status.
      - alert: HoldfastStatusUnknown
        expr: max by (job) (holdfast_status_up) == 0 or absent(holdfast_status_up)
        for: 5m
        annotations:
          summary: No process can read the locks and jobs, so the other alerts may be out of date.
  - name: holdfast-process
    rules:
      - alert: HoldfastJobRunsFailing
        expr: >
          sum by (job, holdfast_job_name)
            (increase(holdfast_job_runs_total{holdfast_job_outcome=~"failed|interrupted"}[1h])) > 2
        annotations:
          summary: "{{ $labels.holdfast_job_name }} failed repeatedly in the last hour."
      - alert: HoldfastDeadlockDetected
        expr: increase(holdfast_deadlock_detections_total[10m]) > 0
        annotations:
          summary: "{{ $labels.instance }} found a deadlock. Its log names the locks."
      - alert: HoldfastLeaseLost
        expr: sum by (job, instance) (increase(holdfast_lease_losses_total[10m])) > 0
        annotations:
          summary: "{{ $labels.instance }} lost a lease, so its work may have overlapped with other work."
