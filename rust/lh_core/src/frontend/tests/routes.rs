//! Compares the tables of routes with the descriptors of the services.

#![allow(clippy::unwrap_used)]
use super::*;
use prost::Message;

/// Every RPC of the contract has exactly one row, and every row has an RPC.
#[test]
fn table_is_the_service_descriptor() {
    let files = prost_types::FileDescriptorSet::decode(lh_proto::DESCRIPTORS).unwrap();
    let mut contract: Vec<String> = files
        .file
        .iter()
        .filter(|file| file.package() == "littlehorse")
        .flat_map(|file| &file.service)
        .filter(|service| service.name() == "LittleHorse")
        .flat_map(|service| &service.method)
        .map(|method| method.name().to_owned())
        .collect();
    contract.sort();
    let table: Vec<&str> = ROUTES.iter().map(|route| route.name).collect();
    assert_eq!(table, contract);
}

#[test]
fn every_row_is_found_by_its_name() {
    for route in &ROUTES {
        assert_eq!(find(route.name).unwrap().name, route.name);
    }
    assert!(find("RunWorkflow").is_none());
    assert!(find("").is_none());
}

/// RPCs that access files of the server need all rights, and are no part of the contract.
#[test]
fn admin_rpcs_need_all_rights() {
    let backup = find_admin("/lhadmin.Admin/Backup").unwrap();
    assert_eq!(backup.grant, Some((AclAllResources, AclAction::AllActions)));
    assert!(find_admin("/lhadmin.Admin/RunWf").is_none());
    assert!(find("Backup").is_none());
}

/// 08/Q-4: quotas count every unary RPC that becomes a command, and no other.
#[test]
fn quotas_count_commands() {
    let prefixes = ["Put", "Delete", "Edit", "Assign", "Complete", "Cancel", "Rescue", "Resume", "Save", "Stop"];
    let others = [
        "ApplyWorkflowMigrationPlan",
        "CreateBulkJob",
        "MigrateWfSpec",
        "RegisterTaskWorker",
        "ReportTask",
        "RunWf",
        "ScheduleWf",
    ];
    for route in ROUTES {
        let expected = prefixes.iter().any(|prefix| route.name.starts_with(prefix)) || others.contains(&route.name);
        assert_eq!(route.is_quota_limited(), expected, "{}", route.name);
    }
    let of_tenants = [
        "AcknowledgeCause",
        "CancelWfRun",
        "ChangeInboxTask",
        "ChangeRepair",
        "ChangeSchedule",
        "ClaimDefinitions",
        "ClaimReleases",
        "CloseApplication",
        "CompleteTaskInputs",
        "CreateRepair",
        "DeleteLimit",
        "DeleteNotificationChannel",
        "DeletePerson",
        "DeleteSavedView",
        "DeleteSignatures",
        "DeleteWebhook",
        "EraseWfRuns",
        "LiftLegalHold",
        "PauseTask",
        "PlaceLegalHold",
        "PurgeTask",
        "PutLimit",
        "PutNotificationChannel",
        "PutPerson",
        "PutBlob",
        "PutSavedView",
        "PutTaskDefWithSchema",
        "PutWebhook",
        "PutWfSpecSource",
        "PutWfSpecWithCode",
        "PutWorkerTrust",
        "RecordSignIn",
        "RerunWfRun",
        "ResumeTask",
        "RetryTaskNow",
        "RetryWfRunNow",
        "RunAndAwaitWf",
        "SetVariable",
        "SettleClaims",
        "SignWfSpecCode",
        "StageRows",
        "StartWfRun",
        "TransferDefinition",
    ];
    assert!(ADMIN_ROUTES.iter().all(|route| route.is_quota_limited() == of_tenants.contains(&route.name)));
}

/// The audit log has no record per run, task or event.
#[test]
fn classes_of_changes() {
    let named = |name| find(name).unwrap().class;
    for name in ["RunWf", "ReportTask", "PutCheckpoint", "RegisterTaskWorker", "PutExternalEvent", "PollTask"] {
        assert_eq!(named(name), RouteClass::DataWrite, "{name}");
    }
    for name in ["StopWfRun", "RescueThreadRun", "DeleteWfRun", "CancelUserTaskRun", "PutWfSpec", "PutPrincipal"] {
        assert_eq!(named(name), RouteClass::AdminWrite, "{name}");
    }
}

/// 06/U-7: definitions of user tasks are metadata, and so is the assignment of a task; working on a task is
/// running.
#[test]
fn grants_of_user_tasks() {
    let grant = |name| find(name).unwrap().grant;
    for name in ["PutUserTaskDef", "DeleteUserTaskDef", "AssignUserTaskRun"] {
        assert_eq!(grant(name), Some((AclUserTask, WriteMetadata)), "{name}");
    }
    for name in ["GetUserTaskDef", "GetLatestUserTaskDef", "SearchUserTaskDef", "GetUserTaskRun"] {
        assert_eq!(grant(name), Some((AclUserTask, Read)), "{name}");
    }
    for name in ["CompleteUserTaskRun", "SaveUserTaskRunProgress", "CancelUserTaskRun", "PutUserTaskRunComment"] {
        assert_eq!(grant(name), Some((AclUserTask, Run)), "{name}");
    }
}

/// 08/A-8, 04/TW-33: grants that contradict the name; 08/P-8: no grant at all.
#[test]
fn unusual_grants() {
    let grant = |name| find(name).unwrap().grant;
    assert_eq!(grant("GetTaskRun"), Some((AclWorkflow, Read)));
    assert_eq!(grant("RegisterTaskWorker"), Some((AclWorkflow, Read)));
    assert_eq!(grant("DeleteWfRun"), Some((AclWorkflow, WriteMetadata)));
    assert_eq!(grant("CountTaskRun"), Some((AclTask, Read)));
    let open: Vec<&str> = ROUTES.iter().filter(|route| route.grant.is_none()).map(|route| route.name).collect();
    assert_eq!(open, ["GetServerVersion", "Whoami"]);
}
