"""Prometheus evaluates the alerts as intended: `promtool test rules`."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

POD = 'job="kubernetes-pods",instance="a"'
SERVER = f'{POD},lh_cluster_id="shop"'
SHARD, OTHER = f'{SERVER},shard="0"', 'job="kubernetes-pods",instance="b",lh_cluster_id="shop"'
STALLED = {f"lh_shard_stalled_seconds{{{SHARD}}}": "0+60x20", f"lh_shard_applied_index{{{SHARD}}}": "70x20"}
OLD_BACKUP = {f"lh_backup_age_seconds{{{SERVER}}}": "100000+60x20"}
ORDERS = f'{SERVER},tenant_id="default",workflow="order"'
CHARGE, OTHER_CHARGE = (f'{server},tenant_id="default",task_name="charge"' for server in (SERVER, OTHER))
WAITING = {
    f"lh_in_memory_task_queue_size{{{CHARGE}}}": "5x20",
    f"lh_task_queue_age_seconds{{{CHARGE}}}": "0+60x20",
    f"lh_task_workers{{{CHARGE}}}": "0x20",
}
WORKER = 'instance="w",process="1"'
# Series with one sample per minute, and the alerts that fire after 20 minutes.
CASES: list[tuple[dict[str, str], set[str]]] = [
    ({f"up{{{POD}}}": "1x20", f"lh_ready{{{SERVER}}}": "1x20", f"lh_shard_leader{{{SERVER}}}": "1x20"}, set()),
    ({f"up{{{POD}}}": "1x4 0x15", f"lh_ready{{{SERVER}}}": "1x4 stale"}, {"Down", "Absent"}),
    ({f"up{{{POD}}}": "1x4 stale", f"lh_ready{{{SERVER}}}": "1x4 stale"}, {"Absent"}),
    ({f"up{{{POD}}}": "1x4 0 1x14", f"lh_ready{{{SERVER}}}": "1x4 stale 1x14"}, set()),
    ({f'up{{{POD},app_kubernetes_io_name="littlehorse-engine"}}': "0x20"}, {"Down"}),
    ({'up{job="littlehorse",instance="a"}': "0x20"}, {"Down"}),
    ({f"up{{{POD}}}": "0x20", f"disk_free_bytes{{{POD}}}": "1x20", f"disk_total_bytes{{{POD}}}": "99x20"}, set()),
    ({f"disk_free_bytes{{{SERVER}}}": "1x20", f"disk_total_bytes{{{SERVER}}}": "99x20"}, {"DiskSpace"}),
    ({f"lh_disk_space{{{SERVER}}}": "2x20"}, {"DiskSpace"}),
    ({f"lh_ready{{{SERVER}}}": "0x20"}, {"NotReady"}),
    ({f'lh_shard_leader{{{SERVER},shard="0"}}': "0x20"}, {"ShardWithoutLeader"}),
    ({f'lh_other_responds{{{SERVER},server="2"}}': "0x20"}, {"ServerSilent"}),
    ({f"lh_problems{{{SERVER}}}": "1x20"}, {"Problem"}),
    ({f"lh_shard_unapplied_entries{{{SERVER}}}": "5000x20"}, {"Lag"}),
    ({f"lh_clock_ahead_seconds{{{SERVER}}}": "-3x20"}, {"Clock"}),
    (STALLED, {"WritesNotCommitted"}),
    (STALLED | {f'lh_shard_applied_index{{{OTHER},shard="0"}}': "70x20"}, {"WritesNotCommitted"}),
    (STALLED | {f'lh_shard_applied_index{{{OTHER},shard="0"}}': "71x20"}, set()),
    ({f"lh_shard_missing_replicas{{{SHARD}}}": "1x20"}, {"MissingReplicas"}),
    ({f"lh_shard_missing_replicas{{{SHARD}}}": "0x14 1x5"}, set()),
    # The leader changes.
    (
        {
            f"lh_shard_missing_replicas{{{SHARD}}}": "1x9 stale",
            f'lh_shard_missing_replicas{{{OTHER},shard="0"}}': "_x10 1x10",
        },
        {"MissingReplicas"},
    ),
    (OLD_BACKUP, {"BackupOld"}),
    (OLD_BACKUP | {f"lh_backup_age_seconds{{{OTHER}}}": "80000+60x20"}, set()),
    (OLD_BACKUP | {f"lh_archive_lag_seconds{{{OTHER}}}": "7x20"}, set()),
    ({f"lh_archive_lag_seconds{{{SERVER}}}": "7+60x20"}, {"ArchiveLag"}),
    ({f'lh_certificate_valid_seconds{{{SERVER},file="a.pem"}}': "90000-60x20"}, {"CertificateExpiry"}),
    ({f'lh_certificate_valid_seconds{{{SERVER},file="a.pem"}}': "900000-60x20"}, set()),
    ({f'lh_runs_ended_total{{{ORDERS},status="ERROR"}}': "0x10 1x9"}, {"RunsFail"}),
    ({f'lh_runs_ended_total{{{ORDERS},status="ERROR"}}': "7x10 0x9"}, set()),  # a restart
    ({f'lh_runs_ended_total{{{ORDERS},status="EXCEPTION"}}': "0+5x20"}, set()),
    ({f"lh_task_failing_calls{{{CHARGE}}}": "0x15 200x4"}, {"TaskKeepsFailing"}),
    ({f"lh_task_failing_calls{{{CHARGE}}}": "0x19 1"}, set()),
    (WAITING, {"NoWorker"}),
    (WAITING | {f"lh_in_memory_task_queue_size{{{CHARGE}}}": "0x20"}, set()),
    # Another server leads the shard that has the workers.
    (WAITING | {f"lh_task_workers{{{OTHER_CHARGE}}}": "2x20"}, {"QueueOld"}),
    (WAITING | {f"lh_task_workers{{{CHARGE}}}": "2x20", f"lh_task_queue_age_seconds{{{CHARGE}}}": "9x20"}, set()),
    ({f"lh_worker_ready{{{WORKER}}}": "0x20", f"lh_worker_stuck{{{WORKER}}}": "0x20"}, {"WorkerNotReady"}),
    ({f"lh_worker_ready{{{WORKER}}}": "0x20", f"lh_worker_stuck{{{WORKER}}}": "1x20"}, {"WorkerStuck"}),
    ({f'lh_worker_limited{{{WORKER},task_name="charge"}}': "1x20"}, {"ConcurrencyLimit"}),
]
READY = {f"lh_ready{{{SERVER}}}": "1x1800"}
# The same after 1,800 minutes (03/E-1859). In the second case, the server that made the backups is lost.
LONG_CASES: list[tuple[dict[str, str], set[str]]] = [
    (READY, {"BackupMissing"}),
    ({f"lh_ready{{{SERVER}}}": "1x899 stale 1x900"}, {"BackupMissing"}),  # one failed scrape
    (READY | {f"lh_backup_age_seconds{{{OTHER}}}": "7x10 stale"}, {"BackupMissing"}),
    (READY | {f"lh_backup_age_seconds{{{OTHER}}}": "7x1800"}, set()),
    (READY | {f"lh_archive_lag_seconds{{{OTHER}}}": "7x1800"}, set()),
]


def rule_test(series: dict[str, str], alerts: set[str], minutes: int) -> dict[str, Any]:
    """Returns a case in the format of promtool."""
    samples = [{"labels": f'{{alertname="LittleHorse{name}"}}', "value": 1} for name in alerts]
    query = 'count by (alertname) (ALERTS{alertstate="firing"})'
    return {
        "name": " ".join(series),
        "interval": "1m",
        "input_series": [{"series": name, "values": values} for name, values in series.items()],
        "promql_expr_test": [{"expr": query, "eval_time": f"{minutes}m", "exp_samples": samples}],
    }


def test_each_alert_fires_for_its_cause_only(repository: Path, tmp_path: Path) -> None:
    """03/E-1517: also under the job name that all annotated pods share, where the pods of other programs cause none."""
    if shutil.which("promtool") is None:
        pytest.skip("promtool is not here: the Debian package is prometheus")
    rules = repository / "deploy/prometheus-rules.yaml"
    names = {
        rule["alert"].removeprefix("LittleHorse") for rule in yaml.safe_load(rules.read_text())["groups"][0]["rules"]
    }
    assert names == {name for _, alerts in CASES + LONG_CASES for name in alerts}
    file = tmp_path / "tests.yaml"
    for cases, minutes in ((CASES, 20), (LONG_CASES, 1800)):
        tests = [rule_test(*case, minutes) for case in cases]
        content = {"rule_files": [str(rules)], "evaluation_interval": f"{minutes // 20}m", "tests": tests}
        file.write_text(yaml.safe_dump(content))
        done = subprocess.run(["promtool", "test", "rules", file], capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr


def test_the_autoscaler_counts_the_tasks_of_all_servers(repository: Path, tmp_path: Path) -> None:
    """08/E-2340: the query of KEDA gives the waiting and the running tasks of the busiest function."""
    if shutil.which("promtool") is None:
        pytest.skip("promtool is not here: the Debian package is prometheus")
    scaler = yaml.safe_load((repository / "deploy/kubernetes-workers-keda.yaml").read_text())
    query = scaler["spec"]["triggers"][0]["metadata"]["query"]
    counts = {CHARGE: (1, 4), OTHER_CHARGE: (0, 8), CHARGE.replace("charge", "ship"): (2, 3)}
    series = []
    for labels, (waiting, running) in counts.items():
        series.append({"series": f"lh_in_memory_task_queue_size{{{labels}}}", "values": str(waiting)})
        series.append({"series": f"lh_tasks_running{{{labels}}}", "values": str(running)})
    check = {"expr": query, "exp_samples": [{"labels": "{}", "value": 13}]}
    file = tmp_path / "tests.yaml"
    file.write_text(
        yaml.safe_dump({"tests": [{"interval": "1m", "input_series": series, "promql_expr_test": [check]}]})
    )
    done = subprocess.run(["promtool", "test", "rules", file], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
