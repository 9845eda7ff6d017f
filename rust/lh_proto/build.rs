//! Compiles `proto/` with protox (no protoc needed). Maps become `BTreeMap`s, so that the iteration order is fixed.
use std::{env, fs, io, path::PathBuf};

use heck::{ToSnakeCase, ToUpperCamelCase};
use protox::prost_reflect::prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorSet,
    field_descriptor_proto::{Label, Type},
};

/// Fields that we add to messages of the contract. Published workers and servers ignore them. A task carries the W3C
/// trace context of its attempt (`python/littlehorse/_connection/trace_context.py`), a worker of built-in steps names
/// its workflow (`python/littlehorse/worker/step_workers.py`), and reads give a NodeRun an `lhadmin.StepContext`,
/// and a WfRun an `lhadmin.RunOutcome`. `lhadmin.EarlyActivation` describes the fields 1060, and
/// `worker_fit.proto` the fields 1095. `retry_extensions.proto` describes the fields 1145 and 1146.
/// The field 1163 is an `lhadmin.ScheduledTime`, and the field 1260 an `lhadmin.RunTitle`.
const ADDED_FIELDS: [(&str, &str, i32, Type); 49] = [
    ("ScheduledTask", "traceparent", 1000, Type::String),
    ("ScheduledTask", "tracestate", 1001, Type::String),
    ("ScheduledTask", "expected_schemas", 1095, Type::String),
    ("ScheduledTask", "replaced", 1141, Type::String),   // 04/E-1610
    ("ScheduledTask", "run_of_key", 1240, Type::String), // 04/E-2410
    ("RescueThreadRunRequest", "is_forced", 1240, Type::Bool), // `lhadmin.RescueOptions`
    ("RescueThreadRunRequest", "uses_latest", 1241, Type::Bool),
    ("RescueThreadRunRequest", "is_dry", 1300, Type::Bool),
    ("RescueThreadRunRequest", "own_workflows", 1540, Type::String),
    ("RescueThreadRunRequest", "overrider", 1570, Type::String), // as in `lhinternal.SetVariable`
    ("RescueThreadRunRequest", "principal", 1571, Type::String),
    ("RescueThreadRunRequest", "overrides_signatures", 1572, Type::Bool),
    ("ApplyWorkflowMigrationPlanRequest", "overrider", 1570, Type::String), // `lhadmin.MigrationOptions`
    ("ApplyWorkflowMigrationPlanRequest", "principal", 1571, Type::String),
    ("ApplyWorkflowMigrationPlanRequest", "overrides_signatures", 1572, Type::Bool),
    ("ScheduledTask", "scheduled", 1163, Type::Bytes),
    ("ScheduledTask", "apart_claim", 1230, Type::Bytes), // 04/E-2311
    ("ScheduledTask", "outlasts_silence", 1280, Type::Bool), // 04/E-2820
    ("ScheduledTask", "has_retry_left", 1390, Type::Bool), // 04/E-4610
    ("ScheduledTask", "awaits_timeout_report", 1700, Type::Bool), // 04/E-7030
    ("ScheduledTask", "attempt_options", 1900, Type::Bytes), // 04/E-7610
    ("ScheduledTask", "is_entrance", 2050, Type::Bool),  // 03/E-8050
    ("TaskNode", "attempt_options", 1900, Type::Bytes),
    ("ReportTaskRun", "has_not_begun", 1280, Type::Bool), // 04/E-2810
    ("PollTaskRequest", "fit", 1095, Type::Bytes),
    ("PollTaskRequest", "workflow", 1000, Type::String),
    ("RegisterTaskWorkerRequest", "workflow", 1000, Type::String),
    ("PollTaskRequest", "takes_preview", 1060, Type::Bool),
    ("ScheduledTask", "activation_preview", 1060, Type::Bytes),
    ("ReportTaskRun", "early_activation", 1060, Type::Bytes),
    ("PutCheckpointRequest", "serial", 1140, Type::Uint64), // 04/E-1601
    ("ReportTaskRun", "is_final", 1145, Type::Bool),
    ("ReportTaskRun", "retry_after_ms", 1146, Type::Int64),
    ("ExponentialBackoffRetryPolicy", "jitter", 1145, Type::Double),
    ("ExponentialBackoffRetryPolicy", "deadline_ms", 1146, Type::Int64),
    ("WorkflowRetentionPolicy", "failed_seconds", 1110, Type::Int64), // 03/E-4820
    ("TaskRun", "next_attempt_ms", 1145, Type::Int64),
    ("TaskRun", "is_held", 1070, Type::Bool),
    ("RescueThreadRunRequest", "supplied_result", 1220, Type::Bytes), // 03/E-2230
    ("NodeRun", "step_context", 1000, Type::Bytes),
    ("VariableValue", "type_notes", 1220, Type::Bytes),    // 03/E-2200
    ("RunWfRequest", "given_key", 1600, Type::String),     // 03/E-6308
    ("RunWfRequest", "result_schema", 1601, Type::String), // 03/E-6307
    ("RunWfRequest", "requires_same_inputs", 1700, Type::Bool), // 03/E-7060
    ("RunWfRequest", "call_key", 1701, Type::String),      // 04/E-7002
    ("ScheduleWfRequest", "waits_for_open_run", 1700, Type::Bool), // 07/E-7041
    ("CheckpointId", "call_key", 1700, Type::Bytes),       // 04/E-7001
    ("WfRun", "outcome", 1000, Type::Bytes),
    ("WfRun", "title", 1260, Type::Bytes),
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../../proto");
    let includes = [root.join("littlehorse"), root.join("internal"), root.join("admin")];
    // A relative path, so that a copy of the checkout can reuse the result.
    println!("cargo:rerun-if-changed=../../proto");
    let mut files = Vec::new();
    for include in &includes {
        for entry in fs::read_dir(include)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "proto") {
                files.push(path);
            }
        }
    }
    files.sort();
    let mut descriptors = protox::compile(&files, &includes)?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("descriptors.bin"), prost::Message::encode_to_vec(&descriptors))?;
    add_fields(&mut descriptors)?;
    fs::write(out.join("codecs.rs"), codecs(&descriptors))?;
    let mut config = prost_build::Config::new();
    config.prost_path("::lh_codec::runtime");
    // The field is large, and few NodeRuns have it.
    config.btree_map(["."]).boxed(".lhinternal.NodeRecord.user_task_run");
    // So are these, and there may be very many tasks.
    config.boxed(".lhinternal.TaskState.limits").boxed(".lhinternal.QueueEntry.order");
    config.boxed(".lhinternal.TaskState.corrected").boxed(".lhinternal.TaskState.attempt_options");
    config.boxed(".lhinternal.ThreadState.limits").boxed(".lhinternal.RunHistory.start");
    config.boxed(".lhinternal.TaskState.described").boxed(".lhinternal.ChildRun.cause");
    config.boxed(".lhinternal.ThreadState.cause").boxed(".lhinternal.ThreadState.origin");
    config.boxed(".lhinternal.RunHistory.cancellation").boxed(".lhinternal.RunHistory.activations");
    config.boxed(".lhinternal.NodeRecord.activation").boxed(".lhinternal.NodeRecord.step");
    config.boxed(".lhinternal.ThreadState.branch").boxed(".lhinternal.ActivationRecord.result");
    config.boxed(".lhinternal.RunHistory.replayed_repair").boxed(".lhinternal.Activations.replay");
    config.boxed(".lhadmin.MigrationResult.replay").boxed(".lhadmin.MigrationRequest.replay");
    config.boxed(".lhinternal.ThreadState.outcome").boxed(".lhinternal.ChildRun.original");
    config.boxed(".lhinternal.NodeRecord.delivery").boxed(".lhinternal.RunHistory.renewal");
    config.boxed(".lhinternal.NodeRecord.operation");
    config.boxed(".lhinternal.NodeRecord.hand_over").boxed(".lhadmin.OperationOutcome.author");
    config.boxed(".lhinternal.NodeRecord.signing").boxed(".lhadmin.OperationOutcome.signature");
    config.boxed(".lhinternal.RunHistory.trace").boxed(".lhinternal.RunWf.trace").boxed(".lhinternal.RerunWfRun.trace");
    config.boxed(".lhinternal.RunHistory.taken_over_by").boxed(".lhinternal.RunHistory.latest_at_plan");
    config.boxed(".lhinternal.RunHistory.scheduled").boxed(".lhinternal.RunWf.scheduled");
    config.boxed(".lhinternal.Command.kind.change_schedule").boxed(".lhinternal.Command.kind.start_wf_run");
    config.boxed(".lhinternal.RunHistory.starter").boxed(".lhinternal.RunWf.starter");
    config.boxed(".lhinternal.UserTaskCommand.account").boxed(".lhinternal.InboxCommand.account");
    config.boxed(".lhinternal.RunHistory.signed_values").boxed(".lhinternal.RunHistory.successor");
    config.boxed(".lhinternal.RunHistory.predecessor").boxed(".lhinternal.RunWf.predecessor");
    config.boxed(".lhinternal.RunRecord.kept_signature").boxed(".lhinternal.RunRecord.signature_ledger");
    config.boxed(".lhinternal.RunRecord.legal_holds").boxed(".lhinternal.RunRecord.blob");
    for message in ["RunHistory", "RunWf", "RerunWfRun"] {
        config.boxed(format!(".lhinternal.{message}.unsampled_trace"));
    }
    config.compile_fds(descriptors).map_err(io::Error::other)?;
    Ok(())
}

/// Returns the code that implements `prost::Message` for all of our messages.
fn codecs(descriptors: &FileDescriptorSet) -> String {
    let own_files = descriptors.file.iter().filter(|file| !file.package().starts_with("google."));
    let paths = own_files.flat_map(|file| type_paths(file.package(), &file.message_type));
    paths.map(|path| format!("lh_codec::implement_message!({path});\n")).collect()
}

/// Returns the paths of the types that prost generates for these messages and for the messages nested in them.
fn type_paths(module: &str, messages: &[DescriptorProto]) -> Vec<String> {
    let mut paths = Vec::new();
    for message in messages {
        if message.options.as_ref().is_some_and(|options| options.map_entry()) {
            continue;
        }
        paths.push(format!("{module}::{}", message.name().to_upper_camel_case()));
        paths.extend(type_paths(&format!("{module}::{}", message.name().to_snake_case()), &message.nested_type));
    }
    paths
}

/// Adds [`ADDED_FIELDS`]. The files of the contract must not change, and prost keeps no unknown fields.
fn add_fields(descriptors: &mut FileDescriptorSet) -> Result<(), &'static str> {
    for (message, name, number, r#type) in ADDED_FIELDS {
        let mut files = descriptors.file.iter_mut().filter(|file| file.package() == "littlehorse");
        let file = files.find(|file| file.message_type.iter().any(|it| it.name() == message));
        let file = file.ok_or("the contract lacks a message of ADDED_FIELDS")?;
        // prost would look for the comments of the new fields.
        file.source_code_info = None;
        let message = file.message_type.iter_mut().find(|it| it.name() == message);
        message.ok_or("the contract lacks a message of ADDED_FIELDS")?.field.push(FieldDescriptorProto {
            name: Some(name.to_owned()),
            number: Some(number),
            label: Some(Label::Optional.into()),
            r#type: Some(r#type.into()),
            ..Default::default()
        });
    }
    Ok(())
}
