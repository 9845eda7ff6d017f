"""The bench from its command line to its result file. Speed is not tested."""

import json
from pathlib import Path

import pytest

from bench import registry
from bench.cases.throughput import NAMES
from bench.run import main
from bench.server import BenchError
from bench.summary import MEDIANS

KEYS_OF_EVERY_CASE = {"fsync", "shards", "replication_factor", "errors", "problems"}
DRIVEN = "transport,chain10,schedule_latency"
# Building the driver for the first time takes longer than the default timeout.
pytestmark = pytest.mark.timeout(900)


@pytest.mark.slow
def test_the_whole_bench_detects_a_server_without_an_engine(
    driver: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Every case is measured and written; but the fake server processes no work, so the bench fails."""
    fake_lh = tmp_path / "lh"
    script = f"#!/bin/sh\n'{driver}' transport-server &\ntrap 'kill $!; exit 0' TERM\nwait\n"
    fake_lh.write_text(script, encoding="utf-8")
    fake_lh.chmod(0o755)
    out = tmp_path / "out" / "latest.json"
    words = ["--quick", "--lh", str(fake_lh), "--driver", str(driver), "--out", str(out), "--shards", "2"]
    assert main([*words, "--only", DRIVEN]) == 1

    result = json.loads(out.read_text(encoding="utf-8"))
    assert list(result) == ["about", *DRIVEN.split(",")]
    for name in DRIVEN.split(","):
        case = result[name]
        assert set(MEDIANS) | KEYS_OF_EVERY_CASE <= case.keys()
        assert case["tasks_per_s"] > 0
        if name != "transport":
            assert (case["fsync"], case["shards"], case["replication_factor"]) == (True, 2, 1)
            assert "wrong when read back" in case["problems"][0]
    assert result["chain10"]["ratio_to_transport"] > 0
    assert result["transport"]["problems"] == []
    assert 0 < result["schedule_latency"]["floor_p50_ms"] <= result["schedule_latency"]["floor_p99_ms"]
    printed = capsys.readouterr()
    assert all(name in printed.out for name in DRIVEN.split(","))
    assert "chain10: wrong when read back" in printed.err


@pytest.mark.slow
def test_cases_against_the_real_server(driver: Path, tmp_path: Path) -> None:
    """Nothing is lost, delivered twice or left unfinished; each case has the metrics that comparisons need."""
    out = tmp_path / "latest.json"
    names = [
        "schedule_latency_half",
        "own_python_worker",
        "submit_loop",
        "submit_bulk",
        "job_result",
        "search",
        "run_lists",
        "fork_join",
        "user_task",
        "event",
        "following",
        "tree",
        "dormant",
        "stored",
        "overload",
        "split",
        "web_process",
        "http_starts",
    ]
    assert main(["--quick", "--driver", str(driver), "--out", str(out), "--only", ",".join(names)]) == 0
    result = json.loads(out.read_text(encoding="utf-8"))
    assert result.keys() == {"about", *names}
    for name in names:
        case = result[name]
        assert case["problems"] == []
        assert case["errors"] == 0
        assert (case["fsync"], case["replication_factor"]) == (True, 0 if name == "disk" else 1)
        assert {figure.key for figure in registry.CASES[name].figures} <= case.keys()
    assert not list(tmp_path.glob("*data")), "the data directories are removed"


@pytest.mark.slow
def test_the_case_move_moves_a_replica(driver: Path, tmp_path: Path) -> None:
    """No call fails at any of the five servers, and the ballast arrives at the new one."""
    out = tmp_path / "latest.json"
    assert main(["--quick", "--driver", str(driver), "--out", str(out), "--only", "move", "--ballast-mb", "3"]) == 0
    case = json.loads(out.read_text(encoding="utf-8"))["move"]
    assert (case["problems"], case["errors"], case["replication_factor"]) == ([], 0, 3)
    assert case["moved_bytes"] > 3_000_000
    assert {figure.key for figure in registry.CASES["move"].figures} <= case.keys()


def test_cases_are_chosen_by_name() -> None:
    """In the order of the table, without the slow ones unless they are named; an unknown name is an error."""
    assert registry.chosen("dormant,chain10", False) == ["chain10", "dormant"]
    slow = {"abuse", "growth", "many_threads", "move", "peers", "six_servers", "split", "tree", "unit_costs"}
    slow |= {"compiled_growth", "deploy_check", "many_servers", "python_checks", "order_alone", "sizing", "run_lists"}
    assert set(registry.CASES) - set(registry.chosen(None, False)) == slow
    assert registry.chosen(None, True) == list(registry.CASES)
    assert set(NAMES) <= set(registry.CASES)
    with pytest.raises(BenchError, match="unknown case chain11; the cases are transport, chain10"):
        registry.chosen("chain10,chain11", False)
    with pytest.raises(BenchError, match="unknown case"):
        registry.chosen(",", False)


def test_an_unknown_case_is_a_sentence(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Before any measurement."""
    assert main(["--only", "nothing", "--out", str(tmp_path / "latest.json")]) == 1
    assert "bench: unknown case nothing" in capsys.readouterr().err
    assert not (tmp_path / "latest.json").exists()


def test_a_case_that_cannot_run_leaves_the_others_their_figures(tmp_path: Path) -> None:
    """The result file is written; the problem names what is missing."""
    out = tmp_path / "latest.json"
    assert main(["--only", "machine_apply,flush", "--machine", str(tmp_path / "none"), "--out", str(out)]) == 1
    result = json.loads(out.read_text(encoding="utf-8"))
    for name in ("machine_apply", "flush"):
        assert result[name].keys() == KEYS_OF_EVERY_CASE
        assert "apply_cost` first" in result[name]["problems"][0]


@pytest.mark.slow
def test_the_cases_of_compiled_workflows_run(driver: Path, tmp_path: Path) -> None:
    """The driver finds each task of the compiled chain at its position, and the large runs have the right results."""
    out, names = tmp_path / "latest.json", ["compiled_chain", "compiled_growth", "compile_time", "deploy_check"]
    options = ["--quick", "--unit-size", "10", "--only", ",".join(names)]
    assert main([*options, "--driver", str(driver), "--out", str(out)]) == 0
    result = json.loads(out.read_text(encoding="utf-8"))
    for name in names:
        assert (result[name]["problems"], result[name]["errors"]) == ([], 0)
        assert all(result[name][figure.key] > 0 for figure in registry.CASES[name].figures)
