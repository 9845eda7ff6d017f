"""Lists the commands with which people write workflows and look after their runs."""

from littlehorse.cli.grammar.words import Noun, Verb

# fmt: off
_RUNS = Noun("runs", "start, inspect, stop and correct runs of workflows", (
    Verb("start", "run", "start a run of a workflow", "order --id order-1 --var item=tea --wait"),
    Verb("list", "list runs", "list runs with their titles and errors, newest first", "order --status failed"),
    Verb("count", "list run-count", "count the runs that match some filters", "order --status failed"),
    Verb("describe", "describe wf-run", "show everything that has happened in a run", "order-1"),
    Verb("logs", "logs", "show what a workflow and its tasks have logged in a run", "order-1 --follow"),
    Verb("wait", "wait", "wait until a run ends; the exit code is 0 only if it completed", "order-1 --timeout 5m"),
    Verb("watch", "watch", "show the steps of a run and the progress of its tasks until it ends", "order-1"),
    Verb("result", "result", "wait until a run ends, and print what it returned as JSON", "order-1"),
    Verb("stop", "stop", "stop a run, or one of its threads, until it is resumed", "order-1"),
    Verb("resume", "resume", "let a stopped run continue", "order-1"),
    Verb("retry-now", "retry-run-now", "end the backoff of the tasks of a run and its child runs", "order-1"),
    Verb("cancel", "cancel", "end a run permanently, with its child runs", "order-1 --reason duplicate"),
    Verb("rescue", "rescue", "rescue a failed run: retry or skip the failed step", "order-1"),
    Verb("rerun", "rerun", "rerun a run from one of its steps", "order-1 --from charge --var amount=50"),
    Verb("diff", "diff", "compare two runs, or two moments of an archive", "order-1 order-2"),
    Verb("migrate", "migrate", "move open runs to another version: one first, then the others", "order --from 0.0"),
    Verb("delete", "delete wf-run", "delete a run in any status, with everything that belongs to it", "order-1"),
    Verb("get", "get wf-run", "show the status and the result of a run", "order-1 --output json"),
    Verb("search", "search wf-run", "find runs, a page at a time", "order --var customer=4711"),
    Verb("archived-thread", "get archived-thread", "show an ended thread that a large run has archived", "order-1/7"),
))

_STEPS = Noun("steps", "inspect the steps of runs", (
    Verb("list", "list node-runs", "list the steps of a run", "order-1"),
    Verb("get", "get node-run", "show one step of a run", "order-1/0/2"),
    Verb("search", "search node-run", "find steps by status in all runs, oldest first", "failed --earliest 1h"),
))

_VARIABLES = Noun("variables", "read and correct the variables of runs", (
    Verb("list", "list variables", "list the variables of a run", "order-1"),
    Verb("get", "get variable", "show the current value of a variable", "order-1 amount"),
    Verb("set", "set variable", "correct a variable of a run that has not ended, or has failed", "order-1 amount 50"),
    Verb("search", "search variable", "find variables by their value", "order customer 4711"),
))

_TASKS = Noun("tasks", "start jobs, control queues, and inspect the tasks that workers execute", (
    Verb("start", "run-task", "start a job: one task without a workflow", "render --var name=poster --wait"),
    Verb("pause", "pause-task", "give a task to no worker until it is resumed", "charge"),
    Verb("resume", "resume-task", "end the pause of a task", "charge"),
    Verb("retry-now", "retry-task-now", "end the backoff of all jobs and calls of a task", "charge"),
    Verb("purge", "purge-task", "cancel the waiting jobs of a task", "render --yes"),
    Verb("list", "list task-runs", "list the tasks of a run with their results", "order-1"),
    Verb("get", "get task-run", "show a task with its inputs and attempts", "order-1/0-2"),
    Verb("search", "search task-run", "find tasks by name in all runs", "charge --status failed"),
    Verb("checkpoint", "get checkpoint", "show data that a task saved while it ran", "order-1/0-2/0"),
    Verb("workers", "get workers", "show the workers of a task, and when each last called the server", "charge"),
))

_USER_TASKS = Noun("user-tasks", "find, assign and complete work for people", (
    Verb("search", "search user-task-run", "find user tasks by status, user, group or form", "--group finance"),
    Verb("list", "list user-task-runs", "list the open user tasks of all runs, or those of one run", "order-1"),
    Verb("get", "get user-task-run", "show a user task with its answers and history", "order-1/0-3"),
    Verb("assign", "user-task assign", "assign a user task to a user or a group", "order-1/0-3 --group finance"),
    Verb("claim", "user-task claim", "take a user task, unless a user already has it", "order-1/0-3 --user clerk"),
    Verb("save", "user-task save", "save answers as a draft", "order-1/0-3 --user clerk --result note=checked"),
    Verb("complete", "user-task complete", "complete a user task", "order-1/0-3 --user clerk --result approved=true"),
    Verb("cancel", "user-task cancel", "cancel a user task that is no longer needed", "order-1/0-3"),
    Verb("comment", "user-task comment", "add a comment to a user task", "order-1/0-3 --user clerk --text called"),
))

_SIGNATURES = Noun("signatures", "export who has signed which values, for auditors", (
    Verb("export", "export-signatures", "print the signatures of a run or a period as CSV or JSON", "--earliest 30d"),
))

_EVENTS = Noun("events", "send events to runs, and find them", (
    Verb("send", "post event", "send an event to one run", "order-1 paid 9.5"),
    Verb("list", "list external-events", "list the events that were sent to a run", "order-1"),
    Verb("get", "get external-event", "show an event that was sent to a run", "order-1/paid/4f2c81"),
    Verb("search", "search external-event", "find events by name in all runs", "paid --claimed no"),
))

_CORRELATED_EVENTS = Noun("correlated-events", "send events to runs by a correlation key", (
    Verb("send", "post correlated-event", "send an event to all runs waiting for its key", "invoice-7 paid 9.5"),
    Verb("get", "get correlated-event", "show an event that was sent with a key", "invoice-7/paid"),
    Verb("search", "search correlated-event", "find the events that were sent with a key", "paid --reached no"),
    Verb("delete", "delete correlated-event", "delete all events of a key, received or not", "invoice-7/paid"),
))

_WORKFLOW_EVENTS = Noun("workflow-events", "find the events that runs emit", (
    Verb("list", "list workflow-events", "list the events that a run has emitted", "order-1"),
    Verb("get", "get workflow-event", "show an event that a run has emitted", "order-1/shipped/0"),
    Verb("search", "search workflow-event", "find emitted events by name in all runs", "shipped --earliest 1d"),
))

_SCHEDULES = Noun("schedules", "start runs at regular times", (
    Verb("create", "schedule", "start runs by a cron expression or an interval", "report '0 6 * * 1' --id weekly"),
    Verb("list", "search schedule", "list schedules by the time of their next start"),
    Verb("get", "get schedule", "show which runs a schedule starts, and when", "weekly"),
    Verb("update", "change-schedule update", "change parts of a schedule", "weekly --when '0 7 * * 1'"),
    Verb("pause", "change-schedule pause", "start no runs until the schedule is resumed", "weekly"),
    Verb("resume", "change-schedule resume", "end the pause of a schedule", "weekly"),
    Verb("run", "change-schedule run", "start a run of a schedule now", "weekly"),
    Verb("delete", "delete schedule", "delete a schedule; the runs that it has started continue", "weekly"),
))

_REPAIRS = Noun("repairs", "apply one action to many runs, after a trial with one", (
    Verb("rescue", "repair rescue", "rescue many failed runs: retry or skip the failed step", "order --earliest 2h"),
    Verb("resume", "repair resume", "let many stopped runs continue", "order"),
    Verb("stop", "repair stop", "stop many runs that are running or wait for a limit", "order --var customer=4711"),
    Verb("cancel", "repair cancel", "end many runs permanently, with their child runs", "order --status stopped"),
    Verb("delete", "repair delete", "delete many runs that have ended", "order --status failed"),
    Verb("rerun", "repair rerun", "rerun many ended runs from a step", "order --status completed --from price"),
    Verb("try", "repair try", "try one more run, then wait for your decision again", "4f2c81"),
    Verb("continue", "repair continue", "apply a repair to all its remaining runs", "4f2c81 --wait"),
    Verb("pause", "repair pause", "pause a repair before its remaining runs", "4f2c81"),
    Verb("end", "repair end", "end a repair without changing its remaining runs", "4f2c81"),
    Verb("show", "repair show", "show the progress and the results of a repair", "4f2c81"),
    Verb("list", "repair list", "list all repairs, newest first"),
))

_BULK_JOBS = Noun("bulk-jobs", "delete the ended runs of a given period", (
    Verb("delete", "bulk delete", "delete the ended runs of a period", "order --status completed --latest 30d --wait"),
    Verb("list", "bulk list", "list all bulk jobs, newest first"),
    Verb("show", "bulk show", "show the progress of a bulk job", "cleanup"),
    Verb("forget", "bulk forget", "remove a finished bulk job from the list", "cleanup"),
    Verb("get", "get bulk-job", "show all fields of a bulk job", "cleanup"),
    Verb("search", "search bulk-job", "find the ids of bulk jobs by their status", "--status running"),
))

GROUPS: dict[str, tuple[Noun | Verb, ...]] = {
    "Develop": (
        Verb("dev", "dev", "run a server, the dashboard and the workers of a file, and reload them", "shop.py"),
        Verb("deploy", "deploy", "register the workflows and tasks of a file", "shop.py"),
        Verb("work", "work", "run the workers of a Python file", "shop.py --concurrency 20"),
        Verb("workers", "workers", "list the workers with their tasks, and when each last called the server"),
        Verb("dashboard", "dashboard", "serve the dashboard of a server"),
        Verb("mcp", "mcp", "offer workflows as tools to language-model assistants", "--workflow order"),
    ),
    "Runs": (
        _RUNS, _STEPS, _VARIABLES, _TASKS, _USER_TASKS, _SIGNATURES, _EVENTS, _CORRELATED_EVENTS, _WORKFLOW_EVENTS,
        _SCHEDULES,
    ),
    "Many runs": (
        _REPAIRS,
        _BULK_JOBS,
        Verb("erase", "erase", "delete everything that is stored about a person", "--where customer=4711 --dry-run"),
        Verb("changes", "changes", "print the changes of the tenant as lines of JSON", "--from oldest --follow"),
    ),
}
# fmt: on
