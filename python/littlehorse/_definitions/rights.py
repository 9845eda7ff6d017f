"""Names the rights of ACLs, e.g. `workflow:run`, and describes them in words, for `lh` and the dashboard."""

from __future__ import annotations

from typing import Any

from littlehorse._connection.admin.owners import APPLICATION_PREFIX, ON_CALL_PREFIX
from littlehorse._connection.roles import ADDITIVE_NAME, REQUESTER_PREFIX
from littlehorse._definitions.spec_extensions import CODE_RIGHT, SIGNATURES_RIGHT
from littlehorse.model import (
    ACL_ALL_RESOURCES,
    ACL_EXTERNAL_EVENT,
    ACL_STRUCT,
    ACL_TASK,
    ACL_TASK_WORKER_GROUP,
    ACL_USER_TASK,
    ACL_WORKFLOW,
    ACL_WORKFLOW_EVENT,
    ALL_ACTIONS,
    READ,
    RUN,
    WRITE_METADATA,
    ACLAction,
    ACLResource,
    ServerACL,
    ServerACLs,
)

# The published command line uses the names `acl_workflow` and so on (08 section 14).
RESOURCES: dict[str, Any] = {
    name.removeprefix("ACL_").lower().replace("_", "-"): ACLResource.Value(name) for name, _ in ACLResource.items()
}
RESOURCES["all"] = RESOURCES.pop("all-resources")
ACTIONS: dict[str, Any] = {"read": READ, "run": RUN, "write": WRITE_METADATA, "all": ALL_ACTIONS}
_RESOURCE_WORDS = {number: f"{name.replace('-', ' ')}s" for name, number in RESOURCES.items()} | {
    ACL_ALL_RESOURCES: "everything"
}
# Description of an admin's rights.
EVERYTHING = "everything"
_ACTION_WORDS = {
    READ: "read",
    RUN: "run",
    WRITE_METADATA: "define",
    ALL_ACTIONS: "do all with",
}
# An ACL to run the user tasks with this name, or with a group after it, is the right `inbox` (08/A-11).
INBOX_NAME = "inbox/"


def describe(acls: ServerACLs) -> str:
    """Describes what ACLs allow, e.g. "read everything; run workflows named order-*"."""
    return "; ".join(map(in_words, acls.acls)) or "none"


def inbox_acl(group: str) -> ServerACL:
    """Returns the right to work on one's own tasks and on those of a group; empty = the groups in the token."""
    return ServerACL(resources=[ACL_USER_TASK], allowed_actions=[RUN], name=INBOX_NAME + group)


def code_acl(workflows: str) -> ServerACL:
    """Returns the right to deploy the code of one workflow, or of all whose names begin with the text before `*`."""
    acl = ServerACL(resources=[ACL_WORKFLOW], allowed_actions=[WRITE_METADATA])
    setattr(acl, "prefix" if workflows.endswith("*") else "name", CODE_RIGHT + workflows.removesuffix("*"))
    return acl


def override_acl() -> ServerACL:
    """Returns the right to force changes of the values that signed forms cover."""
    return ServerACL(resources=[ACL_WORKFLOW], allowed_actions=[RUN], name=SIGNATURES_RIGHT)


def deployer_acl(application: str) -> ServerACL:
    """Returns the right to check and deploy an application."""
    resources = [ACL_WORKFLOW, ACL_TASK, ACL_TASK_WORKER_GROUP]
    return ServerACL(resources=resources, allowed_actions=[ALL_ACTIONS], name=APPLICATION_PREFIX + application)


def worker_acl(application: str) -> ServerACL:
    """Returns the right to execute the tasks and workflows of an application."""
    return ServerACL(resources=[ACL_TASK], allowed_actions=[READ, RUN], name=APPLICATION_PREFIX + application)


def on_call_acl(application: str) -> ServerACL:
    """Returns the right to read, cancel and rescue the runs of an application."""
    return ServerACL(resources=[ACL_WORKFLOW], allowed_actions=[READ, RUN], name=ON_CALL_PREFIX + application)


def auditor_acl() -> ServerACL:
    """Returns the right to read runs with all their parts and signatures, but no principals, tenants or quotas."""
    resources = [ACL_WORKFLOW, ACL_TASK, ACL_USER_TASK, ACL_EXTERNAL_EVENT, ACL_WORKFLOW_EVENT, ACL_STRUCT]
    return ServerACL(resources=[*resources, ACL_TASK_WORKER_GROUP], allowed_actions=[READ])


def requester_acl(workflows: str) -> ServerACL:
    """Returns the right to start one workflow, or all whose names begin with the text before `*`."""
    acl = ServerACL(resources=[ACL_WORKFLOW], allowed_actions=[RUN])
    setattr(acl, "prefix" if workflows.endswith("*") else "name", REQUESTER_PREFIX + workflows.removesuffix("*"))
    return acl


def struct_reader_acl() -> ServerACL:
    """Returns the right to read the definitions of structs, which the start form of a workflow may have."""
    return ServerACL(resources=[ACL_STRUCT], allowed_actions=[READ])


def additive_acl() -> ServerACL:
    """Returns the mark of a principal that adds to the rights of a caller's groups, instead of replacing them."""
    return ServerACL(resources=[ACL_WORKFLOW], allowed_actions=[READ], name=ADDITIVE_NAME)


def right_name(resource: str, action: str) -> str:
    """Returns a right, e.g. `workflow:run`, for the names that its resource and its action have in the contract."""
    actions = {number: name for name, number in ACTIONS.items()}
    resources = {number: name for name, number in RESOURCES.items()}
    return f"{resources[ACLResource.Value(resource)]}:{actions[ACLAction.Value(action)]}"


def in_words(acl: ServerACL) -> str:
    """Describes what one ACL allows."""
    if acl == inbox_acl(group := acl.name.removeprefix(INBOX_NAME)):
        return f"work in the inbox of {f'the group {group}' if group else 'their own groups'}"
    if acl == auditor_acl():
        return "read all runs and their signatures"
    if acl == additive_acl():
        return "keep the rights that they have without this principal"
    if acl == override_acl():
        return "force changes of signed values"
    if acl == on_call_acl(application := acl.name.removeprefix(ON_CALL_PREFIX)):
        return f"read, cancel and rescue the runs of the application {application}"
    application = acl.name.removeprefix(APPLICATION_PREFIX)
    if acl in (deployer_acl(application), worker_acl(application)):
        return f"{'serve' if acl == worker_acl(application) else 'deploy'} the application {application}"
    filter = acl.WhichOneof("resource_filter")
    text = getattr(acl, filter) if filter else ""
    if acl == code_acl(workflows := text.removeprefix(CODE_RIGHT) + "*" * (filter == "prefix")):
        return "deploy the code of workflows" + (f" named {workflows}" if workflows != "*" else "")
    if acl == requester_acl(workflows := text.removeprefix(REQUESTER_PREFIX) + "*" * (filter == "prefix")):
        return "start workflows" + (f" named {workflows}" if workflows != "*" else "") + " as a requester"
    if not text and ACL_ALL_RESOURCES in acl.resources and ALL_ACTIONS in acl.allowed_actions:
        return EVERYTHING
    actions = " and ".join(_ACTION_WORDS[action] for action in acl.allowed_actions)
    resources = ", ".join(_RESOURCE_WORDS[resource] for resource in acl.resources)
    named = f" named {text}{'*' if filter == 'prefix' else ''}" if text else ""
    return f"{actions} {resources}{named}"
