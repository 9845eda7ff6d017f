"""Lists the commands with which people write workflows and look after their runs."""

from littlehorse._cli.grammar.words import Code, Noun, Verb

# fmt: off
_RUNS = Noun("runs", "start, inspect, stop and correct runs of workflows", (
    Verb("start", "start a run of a workflow", "order --id order-1 --var item=tea --wait",
         code=Code("runs.start", "run", declare="add_arguments"), alias="run"),
    Verb("list", "list runs with their titles and errors, newest first", "order --status failed",
         code=Code("runs.newest", "newest_runs", declare="add_arguments")),
    Verb("count", "count the runs that match some filters", "order --status failed",
         code=Code("runs.newest", "count_runs", declare="add_count_arguments")),
    Verb("describe", "show everything that has happened in a run", "order-1",
         code=Code("runs.describe", "describe_wf_run", declare="add_describe_wf_run_arguments")),
    Verb("logs", "show what a workflow and its tasks have logged in a run", "order-1 --follow",
         code=Code("runs.logs", "logs", declare="add_arguments")),
    Verb("wait", "wait until a run ends; the exit code is 0 only if it completed", "order-1 --timeout 5m",
         code=Code("runs.waiting", "wait", declare="add_arguments")),
    Verb("watch", "show the steps of a run and the progress of its tasks until it ends", "order-1",
         code=Code("runs.waiting", "watch", declare="add_watch_arguments")),
    Verb("result", "wait until a run ends, and print what it returned as JSON", "order-1",
         code=Code("runs.waiting", "result", declare="add_arguments")),
    Verb("stop", "stop a run, or one of its threads, until it is resumed", "order-1",
         code=Code("control", "stop", declare="add_thread_arguments"), alias="stop"),
    Verb("resume", "let a stopped run continue", "order-1",
         code=Code("control", "resume", declare="add_thread_arguments"), alias="resume"),
    Verb("retry-now", "end the backoff of the tasks of a run and its child runs", "order-1",
         code=Code("tasks.retries", "retry_run", declare="add_run_arguments")),
    Verb("cancel", "end a run permanently, with its child runs", "order-1 --reason duplicate",
         code=Code("control", "cancel", declare="add_cancel_arguments")),
    Verb("rescue", "rescue a failed run: retry or skip the failed step", "order-1",
         code=Code("control", "rescue", declare="add_rescue_arguments"), alias="rescue"),
    Verb("rerun", "rerun a run from one of its steps", "order-1 --from charge --var amount=50",
         code=Code("runs.correction", "rerun", declare="add_rerun_arguments")),
    Verb("diff", "compare two runs, or two moments of an archive", "order-1 order-2",
         code=Code("runs.diff", "diff", declare="add_arguments")),
    Verb("migrate", "move open runs to another version: one first, then the others", "order --from 0.0",
         code=Code("many_runs.migrate", "migrate", declare="add_arguments")),
    Verb("download", "save a file of a run to a path or to standard output", "order-1 scan.pdf",
         code=Code("runs.download", "download", declare="add_arguments")),
    Verb("export", "write a case with its documents and signatures to a ZIP archive", "order-1",
         code=Code("runs.cases", "export", declare="add_export_arguments")),
    Verb("delete", "delete a run in any status, with everything that belongs to it", "order-1",
         code=Code("control", "delete_wf_run", declare="add_delete_wf_run_arguments"), alias="delete wf-run"),
    Verb("get", "show the status and the result of a run", "order-1 --output json",
         code=Code("get", "wf_run", declare="add_id", choice="RUN"), alias="get wf-run"),
    Verb("search", "find runs, a page at a time", "order --var customer=4711",
         code=Code("search", "wf_run", declare="add_wf_run_arguments"), alias="search wf-run"),
    Verb("archived-thread", "show an ended thread that a large run has archived", "order-1/7",
         code=Code("get", declare="add_kind_arguments", choice="archived-thread")),
))

_STEPS = Noun("steps", "inspect the steps of runs", (
    Verb("list", "list the steps of a run", "order-1",
         code=Code("listing", "node_runs", declare="add_step_arguments"), alias="list node-runs"),
    Verb("get", "show one step of a run", "order-1/0/2",
         code=Code("get", "node_run", declare="add_id", choice="RUN/THREAD/POSITION"), alias="get node-run"),
    Verb("search", "find steps by status in all runs, oldest first", "failed --earliest 1h",
         code=Code("search", declare="add_kind_arguments", choice="node-run"), alias="search node-run"),
))

_VARIABLES = Noun("variables", "read and correct the variables of runs", (
    Verb("list", "list the variables of a run", "order-1",
         code=Code("listing", "variables", declare="add_run_argument"), alias="list variables"),
    Verb("get", "show the current value of a variable", "order-1 amount",
         code=Code("get", "variable", declare="add_id", choice="RUN[/THREAD]/NAME"), alias="get variable"),
    Verb("set", "correct a variable of a run that has not ended, or has failed", "order-1 amount 50",
         code=Code("runs.correction", "set_variable", declare="add_set_variable_arguments")),
    Verb("search", "find variables by their value", "order customer 4711",
         code=Code("search", "variable", declare="add_variable_arguments"), alias="search variable"),
))

_TASKS = Noun("tasks", "start jobs, control queues, and inspect the tasks that workers execute", (
    Verb("start", "start a job: one task without a workflow", "render --var name=poster --wait",
         code=Code("tasks.run_task", "run_task", declare="add_arguments")),
    Verb("pause", "give a task to no worker until it is resumed", "charge",
         code=Code("tasks.queues", "pause", declare="add_arguments")),
    Verb("resume", "end the pause of a task", "charge",
         code=Code("tasks.queues", "resume", declare="add_arguments")),
    Verb("retry-now", "end the backoff of all jobs and calls of a task", "charge",
         code=Code("tasks.retries", "retry_task", declare="add_task_arguments")),
    Verb("purge", "cancel the waiting jobs of a task", "render --yes",
         code=Code("tasks.queues", "purge", declare="add_purge_arguments")),
    Verb("list", "list the tasks of a run with their results", "order-1",
         code=Code("listing", "task_runs", declare="add_run_argument"), alias="list task-runs"),
    Verb("get", "show a task with its inputs and attempts", "order-1/0-2",
         code=Code("get", "task_run", declare="add_id", choice="RUN/GUID"), alias="get task-run"),
    Verb("search", "find tasks by name in all runs", "charge --status failed",
         code=Code("search", "task_run", declare="add_task_run_arguments"), alias="search task-run"),
    Verb("checkpoint", "show data that a task saved while it ran", "order-1/0-2/0",
         code=Code("get", declare="add_kind_arguments", choice="checkpoint"), alias="get checkpoint"),
    Verb("workers", "show the workers of a task, and when each last called the server", "charge",
         code=Code("get", declare="add_kind_arguments", choice="workers")),
))

_USER_TASKS = Noun("user-tasks", "find, assign and complete work for people", (
    Verb("search", "find user tasks by status, user, group or form", "--group finance",
         code=Code("search", "user_task_run", declare="add_user_task_run_arguments"), alias="search user-task-run"),
    Verb("list", "list the open user tasks of all runs, or those of one run", "order-1",
         code=Code("listing", "user_task_runs", declare="add_user_task_arguments"), alias="list user-task-runs"),
    Verb("get", "show a user task with its answers and history", "order-1/0-3",
         code=Code("get", "user_task_run", declare="add_id", choice="RUN/GUID"), alias="get user-task-run"),
    Verb("assign", "assign a user task to a user or a group", "order-1/0-3 --group finance",
         code=Code("user_task", "assign", declare="add_assign_arguments")),
    Verb("claim", "take a user task, unless a user already has it", "order-1/0-3 --user clerk",
         code=Code("user_task", "claim", declare="add_claim_arguments")),
    Verb("save", "save answers as a draft", "order-1/0-3 --user clerk --result note=checked",
         code=Code("user_task", "save", declare="add_save_arguments")),
    Verb("complete", "complete a user task", "order-1/0-3 --user clerk --result approved=true",
         code=Code("user_task", "complete", declare="add_answer_arguments")),
    Verb("cancel", "cancel a user task that is no longer needed", "order-1/0-3",
         code=Code("user_task", "cancel", declare="add_id_argument")),
    Verb("comment", "add a comment to a user task", "order-1/0-3 --user clerk --text called",
         code=Code("user_task", "comment", declare="add_comment_arguments")),
))

_PEOPLE = Noun("people", "choose how people are told about forms, and name deputies", (
    Verb("put", "change an address, the choice of messages, or an absence", "ann --deputy bob --away-until 2027-08-31",
         code=Code("people", "put", declare="add_put_arguments")),
    Verb("get", "show your own settings, or those of another person", "ann",
         code=Code("people", "get", declare="add_get_arguments")),
    Verb("list", "list everybody with their addresses, absences and latest errors",
         code=Code("people", "list_people")),
    Verb("delete", "forget a person who has left", "ann",
         code=Code("people", "delete", declare="add_delete_arguments")),
))

_CASES = Noun("cases", "follow the runs that you have started", (
    Verb("list", "show where your cases stand, and who has them",
         code=Code("people", "list_cases", declare="add_cases_arguments")),
))

_SIGNATURES = Noun("signatures", "export who has signed which values, for auditors", (
    Verb("export", "print the signatures of a run or a period as CSV or JSON", "--earliest 30d",
         code=Code("runs.signatures", "export", declare="add_arguments")),
))

_HOLDS = Noun("holds", "keep cases from every deletion with legal holds", (
    Verb("place", "keep a run and its whole tree from retention, deletion and erasure", "order-1 --reason lawsuit",
         code=Code("runs.cases", "place", declare="add_place_arguments")),
    Verb("lift", "end a legal hold", "order-1 --reason settled",
         code=Code("runs.cases", "lift", declare="add_lift_arguments")),
    Verb("list", "list the holds in force, or all holds of one case", "order-1",
         code=Code("runs.cases", "list_all", declare="add_list_arguments")),
))

_EVENTS = Noun("events", "send events to runs, and find them", (
    Verb("send", "send an event to one run", "order-1 paid 9.5",
         code=Code("post", "post_event", declare="add_post_event_arguments"), alias="post event"),
    Verb("list", "list the events that were sent to a run", "order-1",
         code=Code("listing", "external_events", declare="add_run_argument"), alias="list external-events"),
    Verb("get", "show an event that was sent to a run", "order-1/paid/4f2c81",
         code=Code("get", declare="add_kind_arguments", choice="external-event"), alias="get external-event"),
    Verb("search", "find events by name in all runs", "paid --claimed no",
         code=Code("search", declare="add_kind_arguments", choice="external-event"), alias="search external-event"),
))

_CORRELATED_EVENTS = Noun("correlated-events", "send events to runs by a correlation key", (
    Verb("send", "send an event to all runs waiting for its key", "invoice-7 paid 9.5",
         code=Code("post", "post_correlated_event", declare="add_post_correlated_event_arguments")),
    Verb("get", "show an event that was sent with a key", "invoice-7/paid",
         code=Code("get", declare="add_kind_arguments", choice="correlated-event"), alias="get correlated-event"),
    Verb("search", "find the events that were sent with a key", "paid --reached no",
         code=Code("search", declare="add_kind_arguments", choice="correlated-event"),
         alias="search correlated-event"),
    Verb("delete", "delete all events of a key, received or not", "invoice-7/paid",
         code=Code("control", "delete_correlated_event", declare="add_delete_correlated_event_arguments"),
         alias="delete correlated-event"),
))

_WORKFLOW_EVENTS = Noun("workflow-events", "find the events that runs emit", (
    Verb("list", "list the events that a run has emitted", "order-1",
         code=Code("listing", "workflow_events", declare="add_run_argument"), alias="list workflow-events"),
    Verb("get", "show an event that a run has emitted", "order-1/shipped/0",
         code=Code("get", declare="add_kind_arguments", choice="workflow-event"), alias="get workflow-event"),
    Verb("search", "find emitted events by name in all runs", "shipped --earliest 1d",
         code=Code("search", declare="add_kind_arguments", choice="workflow-event"), alias="search workflow-event"),
))

_SCHEDULES = Noun("schedules", "start runs at regular times", (
    Verb("create", "start runs by a cron expression or an interval", "report '0 6 * * 1' --id weekly",
         code=Code("schedule", "schedule", declare="add_arguments"), alias="schedule"),
    Verb("list", "list schedules by the time of their next start",
         code=Code("schedule", "search", declare="add_search_arguments"), alias="search schedule"),
    Verb("get", "show which runs a schedule starts, and when", "weekly",
         code=Code("schedule", "get", declare="add_id_argument"), alias="get schedule"),
    Verb("update", "change parts of a schedule", "weekly --when '0 7 * * 1'",
         code=Code("schedule", "update", declare="add_update_arguments")),
    Verb("pause", "start no runs until the schedule is resumed", "weekly",
         code=Code("schedule", "pause", declare="add_pause_arguments", choice="pause")),
    Verb("resume", "end the pause of a schedule", "weekly",
         code=Code("schedule", "pause", declare="add_pause_arguments", choice="resume")),
    Verb("run", "start a run of a schedule now", "weekly",
         code=Code("schedule", "run_now", declare="add_run_arguments")),
    Verb("delete", "delete a schedule; the runs that it has started continue", "weekly",
         code=Code("control", "delete_schedule", declare="add_delete_schedule_arguments"), alias="delete schedule"),
))

_REPAIRS = Noun("repairs", "apply one action to many runs, after a trial with one", (
    Verb("rescue", "rescue many failed runs: retry or skip the failed step", "order --earliest 2h",
         code=Code("many_runs.repair", "create", declare="add_action_arguments", choice="rescue")),
    Verb("resume", "let many stopped runs continue", "order",
         code=Code("many_runs.repair", "create", declare="add_action_arguments", choice="resume")),
    Verb("stop", "stop many runs that are running or wait for a limit", "order --var customer=4711",
         code=Code("many_runs.repair", "create", declare="add_action_arguments", choice="stop")),
    Verb("cancel", "end many runs permanently, with their child runs", "order --status stopped",
         code=Code("many_runs.repair", "create", declare="add_action_arguments", choice="cancel")),
    Verb("delete", "delete many runs that have ended", "order --status failed",
         code=Code("many_runs.repair", "create", declare="add_action_arguments", choice="delete")),
    Verb("rerun", "rerun many ended runs from a step", "order --status completed --from price",
         code=Code("many_runs.repair", "create", declare="add_action_arguments", choice="rerun")),
    Verb("try", "try one more run, then wait for your decision again", "4f2c81",
         code=Code("many_runs.repair", "change_repair", declare="add_order_arguments", choice="try")),
    Verb("continue", "apply a repair to all its remaining runs", "4f2c81 --wait",
         code=Code("many_runs.repair", "change_repair", declare="add_order_arguments", choice="continue")),
    Verb("pause", "pause a repair before its remaining runs", "4f2c81",
         code=Code("many_runs.repair", "change_repair", declare="add_order_arguments", choice="pause")),
    Verb("end", "end a repair without changing its remaining runs", "4f2c81",
         code=Code("many_runs.repair", "change_repair", declare="add_order_arguments", choice="end")),
    Verb("show", "show the progress and the results of a repair", "4f2c81",
         code=Code("many_runs.repair", "show", declare="add_id_argument")),
    Verb("list", "list all repairs, newest first",
         code=Code("many_runs.repair", "list_all")),
), details=(
    "Apply one action to all runs that match a filter. The server tries it on one run and waits; `lh repairs "
    "continue` applies it to the rest. The server then works at a limited rate, and stops if a run fails again "
    "with the same error."
))

_BULK_JOBS = Noun("bulk-jobs", "delete the ended runs of a given period", (
    Verb("delete", "delete the ended runs of a period", "order --status completed --latest 30d --wait",
         code=Code("many_runs.bulk", "delete", declare="add_delete_arguments")),
    Verb("list", "list all bulk jobs, newest first",
         code=Code("many_runs.bulk", "list_all")),
    Verb("show", "show the progress of a bulk job", "cleanup",
         code=Code("many_runs.bulk", "show", declare="add_job_argument")),
    Verb("forget", "remove a finished bulk job from the list", "cleanup",
         code=Code("many_runs.bulk", "forget", declare="add_job_argument")),
    Verb("get", "show all fields of a bulk job", "cleanup",
         code=Code("get", declare="add_kind_arguments", choice="bulk-job"), alias="get bulk-job"),
    Verb("search", "find the ids of bulk jobs by their status", "--status running",
         code=Code("search", declare="add_kind_arguments", choice="bulk-job"), alias="search bulk-job"),
))

GROUPS: dict[str, tuple[Noun | Verb, ...]] = {
    "Develop": (
        Verb("dev", "run a server, the dashboard and the workers of a file, and reload them", "shop.py",
             code=Code("work.dev", "dev", declare="add_arguments", flags="none")),
        Verb("deploy", "register the workflows and tasks of a file", "shop.py",
             code=Code("deployed.deploy", "deploy", declare="add_arguments")),
        Verb("rollback", "go back to code that a later deployment has superseded", "shop.py",
             code=Code("deployed.deploy", "deploy", declare="add_rollback_arguments")),
        Verb("work", "run the workers of a Python file", "shop.py --concurrency 20",
             code=Code("work.work", "work", declare="add_arguments")),
        Verb("workers", "list the workers with their tasks, and when each last called the server",
             code=Code("tasks.workers", "workers", declare="add_arguments")),
        Verb("dashboard", "serve the dashboard of a server",
             code=Code("dashboard", "show", declare="add_arguments")),
        Verb("mcp", "offer workflows as tools to language-model assistants", "--workflow order",
             code=Code("mcp", "serve", declare="add_arguments")),
    ),
    "Runs": (
        _RUNS, _STEPS, _VARIABLES, _TASKS, _USER_TASKS, _SIGNATURES, _EVENTS, _CORRELATED_EVENTS, _WORKFLOW_EVENTS,
        _PEOPLE, _CASES,
        _SCHEDULES,
    ),
    "Many runs": (
        _REPAIRS,
        _BULK_JOBS,
        _HOLDS,
        Verb("erase", "delete everything that is stored about a person", "--where customer=4711 --dry-run",
             code=Code("erase", "erase", declare="add_arguments")),
        Verb("changes", "print the changes of the tenant as lines of JSON", "--from oldest --follow",
             code=Code("changes", "follow", declare="add_arguments")),
    ),
}
# fmt: on
