"""Lists the commands for definitions, access and servers."""

from littlehorse._cli.grammar.words import Code, Noun, Verb


def _definitions(noun: str, kind: str, thing: str, summary: str, name: str, version: str = "", *more: Verb) -> Noun:
    """Returns the commands of a kind of definition. `name` and `version` are those of the examples."""
    listing = Code("search", declare="add_kind_arguments", choice=kind)
    showing = Code("get", declare="add_kind_arguments", choice=kind)
    if kind == "wf-spec":
        listing = Code("search", "wf_spec", declare="add_wf_spec_arguments")
        showing = Code("get", "wf_spec", declare="add_workflow_arguments")
    elif kind == "task-def":
        showing = Code("get", "task_def", declare="add_id", choice="NAME")
    deleting = Code("deployed.definitions", "delete", declare="add_delete_arguments", choice=kind)
    unneeded = f"delete a registered {thing} that is no longer needed"
    verbs = (
        Verb("list", f"list the registered {thing}s", code=listing, alias=f"search {kind}"),
        Verb("get", f"show a registered {thing}", name, code=showing, alias=f"get {kind}"),
        Verb("delete", unneeded, name + version, code=deleting, alias=f"delete {kind}"),
    )
    return Noun(noun, summary, (*verbs, *more))


# fmt: off
_DEFINITIONS = (
    Noun("applications", "which team's code owns each definition", (
        Verb("list", "list the applications",
             code=Code("deployed.applications", "list_all")),
        Verb("get", "show what an application owns, and which workflows call it", "payments",
             code=Code("deployed.applications", "get", declare="add_get_arguments")),
        Verb("grant", "let principals deploy, serve or be on call for an application",
             "payments --deployer payments-ci --worker payments-worker",
             code=Code("deployed.applications", "grant", declare="add_grant_arguments")),
        Verb("close", "refuse deployments and workers without its key or a grant", "payments",
             code=Code("deployed.applications", "close", declare="add_name_argument")),
        Verb("open", "accept deployments and workers without its key again", "payments",
             code=Code("deployed.applications", "reopen", declare="add_name_argument")),
        Verb("transfer", "give a definition to another application", "task refund --to support",
             code=Code("deployed.applications", "transfer", declare="add_transfer_arguments")),
    )),
    _definitions("workflows", "wf-spec", "workflow", "the versions of workflows", "order", "/0.1",
                 Verb("versions", "show the open runs of versions, and the tasks that they need", "order",
                      code=Code("deployed.versions", "versions", declare="add_arguments")),
                 Verb("sign", "review the stored code of versions, and let workers execute it", "order",
                      code=Code("deployed.sign", "sign", declare="add_arguments"))),
    _definitions("task-defs", "task-def", "task", "the inputs and results of tasks", "charge"),
    _definitions("forms", "user-task-def", "form", "the fields of user tasks", "approval", "/0"),
    _definitions("structs", "struct-def", "struct", "the fields of structs", "address", "/0"),
    _definitions("event-defs", "external-event-def", "event type", "the types of events that runs wait for", "paid"),
    _definitions("workflow-event-defs", "workflow-event-def", "event type", "the types of events that runs emit",
                 "shipped"),
    Noun("migration-plans", "plans that move runs to another version", (
        Verb("list", "list the plans that move runs to another version", "--workflow order",
             code=Code("search", declare="add_kind_arguments", choice="migration-plan"),
             alias="search migration-plan"),
        Verb("get", "show which steps a plan pairs", "order-to-1",
             code=Code("get", declare="add_kind_arguments", choice="migration-plan"), alias="get migration-plan"),
    )),
    Noun("limits", "cap concurrency and rates, and set priorities", (
        Verb("put", "create or change a limit", "bank --task charge --running 20",
             code=Code("limit", "put", declare="add_put_arguments")),
        Verb("list", "list how much work is running and waiting, per limit or per value",
             code=Code("limit", "list_use", declare="add_list_use_arguments")),
        Verb("get", "show the rules of a limit, or of all", "bank",
             code=Code("limit", "get", declare="add_get_arguments")),
        Verb("delete", "delete a limit", "bank",
             code=Code("limit", "delete", declare="add_delete_arguments")),
    )),
)

_ACCESS = (
    Verb("login", "log in at the OpenID provider", "--device",
         code=Code("login", "login", declare="add_arguments")),
    Verb("logout", "end the login",
         code=Code("login", "logout")),
    Verb("whoami", "show which principal the server sees, and its rights",
         code=Code("identity", "whoami")),
    Noun("contexts", "switch between the settings of several servers", (
        Verb("add", "save the settings of a server", "prod --address prod.example.com --tls",
             code=Code("contexts", "add", declare="add_add_arguments", flags="output")),
        Verb("use", "choose the context that commands use from now on", "prod",
             code=Code("contexts", "use", declare="add_use_arguments", flags="output")),
        Verb("list", "list all contexts",
             code=Code("contexts", "show_all", flags="output")),
        Verb("remove", "delete a context and its login", "prod",
             code=Code("contexts", "remove", declare="add_remove_arguments", flags="output")),
    ), details=(
        "A context is a named file of LHC_ settings. Commands without --context use the selected context, unless the "
        "environment names a server. `lh whoami` shows which settings are in use."
    )),
    Noun("tenants", "separate spaces for definitions and runs", (
        Verb("put", "create or change a tenant", "shop --changes",
             code=Code("identity", "put_tenant", declare="add_put_tenant_arguments"), alias="put tenant"),
        Verb("list", "list the tenants",
             code=Code("search", declare="add_kind_arguments", choice="tenant"), alias="search tenant"),
        Verb("get", "show a tenant", "shop",
             code=Code("get", declare="add_kind_arguments", choice="tenant"), alias="get tenant"),
    )),
    Noun("principals", "callers and their rights", (
        Verb("put", "create a principal, or change its rights", "worker --acl task:read,task:run",
             code=Code("identity", "put_principal", declare="add_put_principal_arguments"), alias="put principal"),
        Verb("list", "list the principals", "--tenant shop",
             code=Code("search", declare="add_kind_arguments", choice="principal"), alias="search principal"),
        Verb("get", "show a principal with its rights", "worker",
             code=Code("get", declare="add_kind_arguments", choice="principal"), alias="get principal"),
        Verb("delete", "delete a principal", "worker",
             code=Code("deployed.definitions", "delete", declare="add_delete_arguments", choice="principal"),
             alias="delete principal"),
    )),
    Noun("quotas", "how many changes a tenant may make per second", (
        Verb("put", "set the quota of a tenant, or of a caller in it", "shop 500",
             code=Code("identity", "put_quota", declare="add_put_quota_arguments"), alias="put quota"),
        Verb("list", "list the quotas", "--tenant shop",
             code=Code("search", declare="add_kind_arguments", choice="quota"), alias="search quota"),
        Verb("get", "show the quota of a tenant, or of a caller in it", "shop",
             code=Code("get", declare="add_kind_arguments", choice="quota"), alias="get quota"),
        Verb("delete", "delete a quota", "shop",
             code=Code("deployed.definitions", "delete", declare="add_delete_arguments", choice="quota"),
             alias="delete quota"),
    )),
)

_SERVERS = (
    Verb("server", "start a server", "start --data-dir lh-data"),
    Noun("cluster", "show and change the servers of a cluster", (
        Verb("status", "show the servers, which of them lead and which lag behind",
             code=Code("cluster", "status")),
        Verb("drain", "hand over the shards that a server leads, so that you can stop it", "2",
             code=Code("cluster", "drain", declare="add_drain_arguments")),
        Verb("remove", "remove a server from the cluster permanently", "2",
             code=Code("cluster", "remove", declare="add_remove_arguments")),
        Verb("transfer", "make another server the leader of a shard", "1 --to 2",
             code=Code("cluster", "transfer", declare="add_transfer_arguments")),
        Verb("split", "add a shard, which gets half of the runs of another one", "1",
             code=Code("cluster", "split", declare="add_split_arguments")),
        Verb("set", "change how many servers store each shard", "copies 3",
             code=Code("cluster", "set_copies", declare="add_set_copies_arguments")),
        Verb("recover", "continue after most servers are permanently lost", "--unsafe lh-data",
             code=Code("cluster", declare="add_recover_arguments")),
        Verb("recover-shards", "restart shards whose servers are lost", "lh-data",
             code=Code("cluster", declare="add_recover_shards_arguments")),
    )),
    Noun("backups", "copy and restore the data of a server", (
        Verb("create", "back up the data of the running server", "/backups/monday",
             code=Code("backup", "backup", declare="add_backup_arguments")),
        Verb("list", "list the backups, newest first, and show the state of the archive",
             code=Code("backup", "list_backups", declare="add_list_backups_arguments")),
        Verb("restore", "create a data directory from a backup", "/backups/monday lh-data",
             code=Code("backup", "restore", declare="add_restore_arguments")),
    )),
    Verb("encryption", "show each server's key, and whether readable data is left",
         code=Code("encryption", "status")),
    Verb("doctor", "verify the files of a stopped server", "lh-data"),
    Noun("webhooks", "send the changes of the tenant to a URL", (
        Verb("put", "send signed changes to a URL", "warehouse https://example.com/changes",
             code=Code("changes", "put_webhook", declare="add_put_webhook_arguments")),
        Verb("list", "list webhooks with their progress and problems",
             code=Code("changes", "list_webhooks")),
        Verb("delete", "delete a webhook", "warehouse",
             code=Code("changes", "delete_webhook", declare="add_delete_webhook_arguments")),
    )),
    Noun("notifications", "send new problems to a URL or by e-mail", (
        Verb("put", "create or change a channel; it gets a first message immediately",
             "on-call https://example.com/alerts",
             code=Code("notify", "put_channel", declare="add_put_channel_arguments")),
        Verb("test", "send a trial message, and show whether it is accepted", "on-call",
             code=Code("notify", "send_trial", declare="add_send_trial_arguments")),
        Verb("list", "list the channels with their latest errors",
             code=Code("notify", "list_channels")),
        Verb("delete", "delete a channel", "on-call",
             code=Code("notify", "delete_channel", declare="add_delete_channel_arguments")),
    ), details=(
        "Send each new problem once, with a link to the page of the dashboard that shows it: a new cause of failures, "
        "a queue that no worker serves, an unusually long wait, a form that no person can answer, a schedule that has "
        "not started a run, a full disk or a silent server. With `--about people`, staff are told about their forms."
    )),
)

GROUPS: dict[str, tuple[Noun | Verb, ...]] = {
    "Definitions": _DEFINITIONS,
    "Access": _ACCESS,
    "Servers": _SERVERS,
    "Other": (
        Verb("version", "show the versions of lh and of the server",
             code=Code("version", "show_version")),
        Verb("completion", "make the Tab key complete commands, flags and names", "bash",
             code=Code("completion", declare="add_arguments", flags="none")),
    ),
}
# fmt: on
