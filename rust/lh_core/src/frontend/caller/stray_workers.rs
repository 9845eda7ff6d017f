//! Recognises stray workers, which have neither a key of the application that they serve nor a grant for it (08/E-5411,
//! E-5412).
//!
//! A *code key* is a secret of an application, which its workers get as `LHC_CODE_KEY`. An *open* application serves
//! stray workers, and lists them in a worker group if it has a key. A *closed* application refuses them.

use http::HeaderMap;
use lh_machine::{admin::Application, extensions::COMPUTING_TASK, pb::Principal};
use ring::digest::{SHA256, digest};
use tonic::Status;

use super::{
    applications::{APPLICATION_NAME, application_of},
    authorization::{TASK_RUN, acls_in, grants},
    identity::{Caller, IdentitySnapshot},
};

/// Metadata key under which a worker sends a proof of each of its code keys, with commas between them.
const KEY_PROOFS_HEADER: &str = "lh-key-proofs";

/// Number of the proofs that are read. A worker has two keys during a rotation.
const KEY_PROOFS_MAX: usize = 32;

/// Returns the digests of the proofs in a call, as an [`Application`] has them.
pub fn key_digests(headers: &HeaderMap) -> Box<[Vec<u8>]> {
    let header = headers.get(KEY_PROOFS_HEADER).into_iter();
    let proofs = header.flat_map(|value| value.as_bytes().split(|byte| *byte == b',')).take(KEY_PROOFS_MAX);
    proofs.map(|proof| digest(&SHA256, proof).as_ref().to_vec()).collect()
}

impl IdentitySnapshot {
    /// Checks a worker of a TaskDef. For a stray worker of an open application, returns the name of the worker group
    /// that lists it. Errors: the application is closed to the worker.
    pub fn admit_worker(&self, caller: &Caller, task_def: &str) -> Result<Option<String>, Status> {
        let application = self.application_of_task(&caller.tenant, task_def);
        application.map_or(Ok(None), |application| self.admit_to(application, caller, task_def))
    }

    /// Checks a poll by its [guarding TaskDef](lh_machine::step_queues::guarding_task_def). Errors: an application
    /// whose tasks it could get is closed to the worker.
    pub fn admit_poll(&self, caller: &Caller, guarding: &str) -> Result<(), Status> {
        if guarding != COMPUTING_TASK {
            return self.admit_worker(caller, guarding).map(drop);
        }
        self.applications_of(&caller.tenant).try_for_each(|it| self.admit_to(it, caller, guarding).map(drop))
    }

    fn admit_to(&self, application: &Application, caller: &Caller, task_def: &str) -> Result<Option<String>, Status> {
        let name = &application.name;
        let (principal, _) = self.principal(caller.authenticated_identity().as_ref())?;
        let has_key = caller.key_digests.iter().any(|key| application.key_digests.contains(key));
        if has_key || is_granted(&principal, &caller.tenant, name) {
            return Ok(None);
        }
        if application.is_closed {
            return Err(Status::permission_denied(format!(
                "The application {name} is closed: a worker of {task_def} needs its LHC_CODE_KEY, or a principal from \
                 `lh applications grant {name} --worker`"
            )));
        }
        Ok((!application.key_digests.is_empty()).then(|| format!("{APPLICATION_NAME}{name}")))
    }

    fn application_of_task(&self, tenant: &str, task_def: &str) -> Option<&Application> {
        self.applications_of(tenant).find(|application| self.owners.owns_task(tenant, &application.name, task_def))
    }

    fn applications_of<'a>(&'a self, tenant: &str) -> impl Iterator<Item = &'a Application> {
        let from_tenant = self.applications.range((tenant.to_owned(), String::new())..);
        from_tenant.take_while(move |(key, _)| key.0 == tenant).map(|(_, application)| application)
    }
}

fn is_granted(principal: &Principal, tenant: &str, application: &str) -> bool {
    acls_in(principal, tenant).iter().any(|acl| application_of(acl) == Some(application) && grants(acl, TASK_RUN))
}
