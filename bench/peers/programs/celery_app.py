"""The application for Celery on Redis. Like a job of this server, a task survives its worker and keeps its result."""

from celery import Celery
from celery.signals import worker_ready

from bench.peers.programs.load import RESULT_SECONDS_MAX, measure_jobs, parse_arguments

app = Celery("bench")


@app.task(name="increment", acks_late=True)
def increment(number: int) -> int:
    """Is a job."""
    return number + 1


@worker_ready.connect
def announce(**_: object) -> None:
    """Prints the line that the bench waits for."""
    print("ready", flush=True)


def main() -> None:
    """Takes the role that the command line names."""
    arguments = parse_arguments("work", "jobs")
    url = f"redis://{arguments.server}"
    # Celery's guide to optimising advises a large prefetch multiplier for short tasks.
    app.conf.update(broker_url=url, result_backend=url, worker_prefetch_multiplier=64, worker_redirect_stdouts=False)
    if arguments.role == "work":
        app.worker_main(["--quiet", "worker", "--pool=solo", "--without-mingle", "--without-gossip"])
    else:
        measure_jobs(increment.delay, lambda job: job.get(timeout=RESULT_SECONDS_MAX), arguments)


if __name__ == "__main__":
    main()
