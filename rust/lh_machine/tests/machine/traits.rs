//! Tests the properties of commands that are known before the commands are applied.

use lh_machine::{
    Command, advanced_wf_spec,
    internal::{self, command::Kind, meta_write, user_task_command::Request},
    key::{self, MetaKind},
    pb, properties,
};
use prost::Message;
use replica::{Replica, TENANT};

use crate::{properties::replica, scripted::language};

fn command(kind: Kind) -> Command {
    Command { tenant: TENANT.to_owned(), kind: Some(kind) }
}

/// A command for a user task names the run that it advances, because a WfSpec that loops on such commands is throttled
/// (03/E-307).
#[test]
fn user_task_commands_advance_runs() {
    let mut replica = Replica::new();
    let form = pb::UserTaskDef { name: "form".to_owned(), ..Default::default() };
    let wf_spec = language::wf_spec("ask", "", "user form user=str:ada -> exit");
    let writes = vec![
        meta_write::Write {
            key: key::meta(MetaKind::UserTaskDef, TENANT, "form", &[0]),
            value: Some(form.encode_to_vec()),
        },
        meta_write::Write {
            key: key::meta(MetaKind::WfSpec, TENANT, "ask", &[0, 0]),
            value: Some(wf_spec.encode_to_vec()),
        },
    ];
    replica.apply(1, &command(Kind::ApplyDefinitions(internal::ApplyDefinitions { sequence: 1, writes })));
    let request = pb::RunWfRequest { wf_spec_name: "ask".into(), id: Some("a".into()), ..Default::default() };
    replica.apply(2, &command(Kind::RunWf(internal::RunWf { request: Some(request), ..Default::default() })));

    let complete_user_task = |id: &str| {
        let wf_run_id = Some(pb::WfRunId { id: id.to_owned(), parent_wf_run_id: None });
        let user_task_run_id = Some(pb::UserTaskRunId { wf_run_id, user_task_guid: "0-1".to_owned() });
        let request = Request::Complete(pb::CompleteUserTaskRunRequest { user_task_run_id, ..Default::default() });
        command(Kind::UserTask(internal::UserTaskCommand { request: Some(request), ..Default::default() }))
    };
    assert_eq!(advanced_wf_spec(&replica.state, &complete_user_task("a")), Some("ask"));
    assert_eq!(advanced_wf_spec(&replica.state, &complete_user_task("unknown")), None);
    assert!(
        properties(complete_user_task("a").kind.as_ref().unwrap()).can_be_deferred,
        "a large complete_user_task goes through the log in pieces"
    );
}
