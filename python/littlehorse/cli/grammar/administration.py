"""Lists the commands for definitions, access and servers."""

from littlehorse.cli.grammar.words import Noun, Verb


def _definitions(noun: str, kind: str, thing: str, summary: str, name: str, version: str = "", *more: Verb) -> Noun:
    """Returns the commands of a kind of definition. `name` and `version` are those of the examples."""
    return Noun(
        noun,
        summary,
        (
            Verb("list", f"search {kind}", f"list the registered {thing}s"),
            Verb("get", f"get {kind}", f"show a registered {thing}", name),
            Verb("delete", f"delete {kind}", f"delete a registered {thing} that is no longer needed", name + version),
            *more,
        ),
    )


# fmt: off
_DEFINITIONS = (
    Noun("applications", "which team's code owns each definition", (
        Verb("list", "applications list", "list the applications"),
        Verb("get", "applications get", "show what an application owns, and which workflows call it", "payments"),
        Verb("grant", "applications grant", "let principals deploy, serve or be on call for an application",
             "payments --deployer payments-ci --worker payments-worker"),
        Verb("close", "applications close", "refuse deployments and workers without its key or a grant", "payments"),
        Verb("open", "applications open", "accept deployments and workers without its key again", "payments"),
        Verb("transfer", "applications transfer", "give a definition to another application",
             "task refund --to support"),
    )),
    _definitions("workflows", "wf-spec", "workflow", "the versions of workflows", "order", "/0.1",
                 Verb("versions", "versions", "show the open runs of versions, and the tasks that they need", "order"),
                 Verb("sign", "sign", "review the stored code of versions, and let workers execute it", "order")),
    _definitions("task-defs", "task-def", "task", "the inputs and results of tasks", "charge"),
    _definitions("forms", "user-task-def", "form", "the fields of user tasks", "approval", "/0"),
    _definitions("structs", "struct-def", "struct", "the fields of structs", "address", "/0"),
    _definitions("event-defs", "external-event-def", "event type", "the types of events that runs wait for", "paid"),
    _definitions("workflow-event-defs", "workflow-event-def", "event type", "the types of events that runs emit",
                 "shipped"),
    Noun("migration-plans", "plans that move runs to another version", (
        Verb("list", "search migration-plan", "list the plans that move runs to another version", "--workflow order"),
        Verb("get", "get migration-plan", "show which steps a plan pairs", "order-to-1"),
    )),
    Noun("limits", "cap concurrency and rates, and set priorities", (
        Verb("put", "put limit", "create or change a limit", "bank --task charge --running 20"),
        Verb("list", "list limits", "list how much work is running and waiting, per limit or per value"),
        Verb("get", "get limit", "show the rules of a limit, or of all", "bank"),
        Verb("delete", "delete limit", "delete a limit", "bank"),
    )),
)

_ACCESS = (
    Verb("login", "login", "log in at the OpenID provider", "--device"),
    Verb("logout", "logout", "end the login"),
    Verb("whoami", "whoami", "show which principal the server sees, and its rights"),
    Noun("contexts", "switch between the settings of several servers", (
        Verb("add", "context add", "save the settings of a server", "prod --address prod.example.com --tls"),
        Verb("use", "context use", "choose the context that commands use from now on", "prod"),
        Verb("list", "context list", "list all contexts"),
        Verb("remove", "context remove", "delete a context and its login", "prod"),
    )),
    Noun("tenants", "separate spaces for definitions and runs", (
        Verb("put", "put tenant", "create or change a tenant", "shop --changes"),
        Verb("list", "search tenant", "list the tenants"),
        Verb("get", "get tenant", "show a tenant", "shop"),
    )),
    Noun("principals", "callers and their rights", (
        Verb("put", "put principal", "create a principal, or change its rights", "worker --acl task:read,task:run"),
        Verb("list", "search principal", "list the principals", "--tenant shop"),
        Verb("get", "get principal", "show a principal with its rights", "worker"),
        Verb("delete", "delete principal", "delete a principal", "worker"),
    )),
    Noun("quotas", "how many changes a tenant may make per second", (
        Verb("put", "put quota", "set the quota of a tenant, or of a caller in it", "shop 500"),
        Verb("list", "search quota", "list the quotas", "--tenant shop"),
        Verb("get", "get quota", "show the quota of a tenant, or of a caller in it", "shop"),
        Verb("delete", "delete quota", "delete a quota", "shop"),
    )),
)

_SERVERS = (
    Verb("server", "server", "start a server", "start --data-dir lh-data"),
    Noun("cluster", "show and change the servers of a cluster", (
        Verb("status", "cluster status", "show the servers, which of them lead and which lag behind"),
        Verb("drain", "cluster drain", "hand over the shards that a server leads, so that you can stop it", "2"),
        Verb("remove", "cluster remove", "remove a server from the cluster permanently", "2"),
        Verb("transfer", "cluster transfer", "make another server the leader of a shard", "1 --to 2"),
        Verb("split", "cluster split", "add a shard, which gets half of the runs of another one", "1"),
        Verb("set", "cluster set", "change how many servers store each shard", "copies 3"),
        Verb("recover", "cluster recover", "continue after most servers are permanently lost", "--unsafe lh-data"),
        Verb("recover-shards", "cluster recover-shards", "restart shards whose servers are lost", "lh-data"),
    )),
    Noun("backups", "copy and restore the data of a server", (
        Verb("create", "backup", "back up the data of the running server", "/backups/monday"),
        Verb("list", "list backups", "list the backups, newest first, and show the state of the archive"),
        Verb("restore", "restore", "create a data directory from a backup", "/backups/monday lh-data"),
    )),
    Verb("doctor", "doctor", "verify the files of a stopped server", "lh-data"),
    Noun("webhooks", "send the changes of the tenant to a URL", (
        Verb("put", "webhook put", "send signed changes to a URL", "warehouse https://example.com/changes"),
        Verb("list", "webhook list", "list webhooks with their progress and problems"),
        Verb("delete", "webhook delete", "delete a webhook", "warehouse"),
    )),
    Noun("notifications", "send new problems to a URL or by e-mail", (
        Verb("put", "notify put", "create or change a channel; it gets a first message immediately",
             "on-call https://example.com/alerts"),
        Verb("test", "notify test", "send a trial message, and show whether it is accepted", "on-call"),
        Verb("list", "notify list", "list the channels with their latest errors"),
        Verb("delete", "notify delete", "delete a channel", "on-call"),
    )),
)

GROUPS: dict[str, tuple[Noun | Verb, ...]] = {
    "Definitions": _DEFINITIONS,
    "Access": _ACCESS,
    "Servers": _SERVERS,
    "Other": (
        Verb("version", "version", "show the versions of lh and of the server"),
        Verb("completion", "completion", "make the Tab key complete commands, flags and names", "bash"),
    ),
}
# fmt: on
