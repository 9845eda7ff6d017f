//! Lets on-call engineers read, cancel and rescue the runs of their own applications (08/E-5420 to E-5422).
//!
//! The role applies only to calls that the caller's other rights do not allow, and it denies by default. This module
//! lists the hot RPCs that it allows, and Python's `_server/rpc/on_call.py` lists the cold RPCs.

use bytes::Bytes;
use hyper::body::Incoming;
use lh_machine::{
    Read,
    admin::{self, CallerProfile},
    pb::{self, AclAction, AclResource::AclWorkflow, server_acl::ResourceFilter},
    version::CONFINED_RESCUES,
};
use prost::Message;
use tonic::Status;

use super::authorization::{NameFilter, acls_in, grants};
use crate::frontend::{
    Caller, Frontend, cold_rpc,
    connection::frames::{EncodedFrames, FrameReader},
    hot::{self, decode, run_reads},
    ids::required_wf_run_id,
    placement,
    routes::{Handler, HotRpc, Route},
    status,
};

/// Beginning of the name in an ACL that grants the role. No definition has a slash.
const ON_CALL_NAME: &str = "on-call/";

/// Yields the applications for which a caller is on call.
pub fn applications(caller: &Caller) -> impl Iterator<Item = &str> {
    let acls = acls_in(&caller.principal, &caller.tenant).iter();
    let granting =
        acls.filter(|acl| grants(acl, (AclWorkflow, AclAction::Read)) && grants(acl, (AclWorkflow, AclAction::Run)));
    granting.filter_map(|acl| match &acl.resource_filter {
        Some(ResourceFilter::Name(name)) => name.strip_prefix(ON_CALL_NAME),
        _ => None,
    })
}

/// What the requests of a hot RPC refer to.
enum RequestScope {
    /// The length or the workers of a queue, which say why a run waits.
    Queue,
    /// Data of one run.
    RunData(run_reads::RunReadRpc),
    /// The run that this function finds, given the name of the RPC and the request.
    Run(fn(&str, Bytes) -> Result<Option<pb::WfRunId>, Status>),
}

/// The scope of requests of this type, which have a `wf_run_id`.
macro_rules! run_in {
    ($request:ty) => {
        RequestScope::Run(|rpc, request| Ok(decode::<$request>(rpc, request)?.wf_run_id))
    };
}

/// Returns the scope of a hot RPC; `None` if the role does not allow it.
fn scope_of(rpc: HotRpc) -> Option<RequestScope> {
    Some(match rpc {
        HotRpc::CountTaskRun | HotRpc::GetTaskWorkerGroup => RequestScope::Queue,
        HotRpc::RunRead(read) => RequestScope::RunData(read),
        HotRpc::AwaitWfRun => run_in!(admin::AwaitWfRunRequest),
        HotRpc::CancelWfRun => run_in!(admin::CancelWfRunRequest),
        HotRpc::FollowWfRun => run_in!(admin::FollowWfRunRequest),
        HotRpc::GetPermitWait => run_in!(admin::GetPermitWaitRequest),
        HotRpc::GetWfRunHistory => RequestScope::Run(|rpc, request| decode(rpc, request).map(Some)),
        HotRpc::GetWfRunMoment => run_in!(pb::NodeRunId),
        HotRpc::RescueThreadRun => run_in!(pb::RescueThreadRunRequest),
        _ => return None,
    })
}

/// Returns whether [`handle`] decides on a call. `authorized` is the result of checking the caller's other rights.
pub fn applies(route: &Route, caller: &Caller, authorized: &Result<Option<NameFilter>, Status>) -> bool {
    if authorized.as_ref().is_ok_and(|filter| filter.as_ref().is_none_or(NameFilter::needs_task_def)) {
        return false;
    }
    let may_be_allowed = match route.handler {
        Handler::Hot(rpc) => scope_of(rpc).is_some(),
        other => other == Handler::Cold,
    };
    may_be_allowed && applications(caller).next().is_some()
}

/// Handles a call of an on-call engineer, whose other rights allow only the requests that pass `other_rights`.
pub async fn handle(
    frontend: &Frontend,
    route: &'static Route,
    caller: Caller,
    other_rights: Option<NameFilter>,
    reader: FrameReader<Incoming>,
) -> Result<EncodedFrames, Status> {
    let (request, reservation) = reader.read_unary().await?;
    // A call is confined if only the role can allow it: it may then reach only the runs of the caller's applications.
    let is_confined = other_rights.is_none_or(|filter| filter.check(&request).is_err());
    if is_confined && frontend.parts.machine_version.get().is_before(CONFINED_RESCUES) {
        return Err(Status::permission_denied("Missing permissions: the on-call role needs all servers upgraded"));
    }
    let Handler::Hot(rpc) = route.handler else {
        let profile = CallerProfile { is_confined, ..caller.profile() };
        return cold_rpc::call(frontend, route, caller, profile, (request, reservation)).await;
    };
    let request = if is_confined { confine(frontend, (route.name, rpc), &caller, request).await? } else { request };
    hot::handle(frontend, rpc, &caller, request).await
}

/// Returns the request for the handler. Errors: its run is missing, or belongs to no application of the caller.
async fn confine(
    frontend: &Frontend,
    (name, rpc): (&str, HotRpc),
    caller: &Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let id = match scope_of(rpc).ok_or_else(|| refusal(caller))? {
        RequestScope::Queue => return Ok(request),
        RequestScope::RunData(read) => Some(run_reads::parse_read(read, request.clone())?.0),
        RequestScope::Run(find_run) => find_run(name, request.clone())?,
    };
    let id = required_wf_run_id(id.as_ref(), "wf_run_id")?;
    let shard = frontend.shard_of_tree(&caller.tenant, placement::root_id(id)).clone();
    let found = frontend.read(&shard, caller, Read::WfRun(id.clone())).await?;
    let run = pb::WfRun::decode(&*found).map_err(|_| status::unexpected_reply())?;
    let workflows = own_workflows(frontend, caller);
    if !workflows.contains(&run.wf_spec_id.unwrap_or_default().name) {
        return Err(refusal(caller));
    }
    if rpc != HotRpc::RescueThreadRun {
        return Ok(request);
    }
    // A rescue may also change other runs of the tree, so the machine gets the workflows that are allowed.
    let rescue = pb::RescueThreadRunRequest { own_workflows: workflows.join(" "), ..decode(name, request)? };
    Ok(rescue.encode_to_vec().into())
}

fn own_workflows(frontend: &Frontend, caller: &Caller) -> Vec<String> {
    let snapshot = frontend.parts.identities.snapshot();
    applications(caller).flat_map(|application| snapshot.owners.workflows(&caller.tenant, application)).collect()
}

fn refusal(caller: &Caller) -> Status {
    let own = applications(caller).collect::<Vec<_>>().join(", ");
    Status::permission_denied(format!("Missing permissions: you are on call for {own}, which does not own this run"))
}
