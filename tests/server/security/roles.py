"""Lists the roles of the manual."""

ROLES = {
    "auditor": "--acl auditor",
    "reader": "--acl all:read",
    "support": "--acl workflow:read,user-task:read",
    "assistant": "--acl workflow:read,workflow:run,struct:read,user-task:read",
    "viewer": "--acl workflow:read",
    "team": "--acl workflow:read:purchase",
    "requester": "--acl requester:purchase",
    "starter": "--acl workflow:run:purch*",
    "clerk": "--acl inbox:finance",
    "any-worker": "--acl task:read,task:run",
    "pay-worker": "--acl task:read:pay,task:run:pay",
    "team-worker": "",
    "deployer": "",
    "on-call": "",
}
"""The flags of each principal. Those without flags get a grant for the application."""
