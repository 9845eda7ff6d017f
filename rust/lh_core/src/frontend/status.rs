//! Maps errors to the gRPC status and the text that clients get. It is the only table of errors (08 section 13).

use std::time::Duration;

use http::Response;
use lh_machine::{
    RefusalReason, Rejection, RejectionCode,
    pb::{AclAction, AclResource},
};
use tonic::Status;
use tonic_types::{ErrorDetails, StatusExt};

use crate::{
    frontend::{connection::body::ResponseBody, limits},
    ports::ShardError,
};

/// Text of refusals during shutdown; clients search for it (08 section 1, step 1).
pub const SHUTTING_DOWN: &str = "The server is shutting down";

/// Text of refusals by a restored server that is not ready to show its data.
pub const ERASING: &str = "The server is repeating the erasures that came after its backup: try again in a moment.";

/// Domain of the reasons in error details.
const REASON_DOMAIN: &str = "littlehorse";

/// Maximum length of a parameter of a reason, in bytes. Clients accept only a few KiB of headers.
const PARAMETER_BYTES_MAX: usize = 256;

/// Returns a status whose details have a reason (03/E-1230). Parameters that are too long are left out.
pub fn with_reason(code: tonic::Code, text: impl Into<String>, reason: RefusalReason) -> Status {
    let parameters = reason.parameters.into_iter().filter(|(_, value)| value.len() <= PARAMETER_BYTES_MAX);
    let parameters: std::collections::HashMap<_, _> = parameters.collect();
    Status::with_error_details(code, text, ErrorDetails::with_error_info(reason.code, REASON_DOMAIN, parameters))
}

/// Returns the reason in the details of a status.
pub fn reason_of(status: &Status) -> Option<RefusalReason> {
    let info = status.get_details_error_info()?;
    Some(RefusalReason { code: info.reason, parameters: info.metadata.into_iter().collect() })
}

fn with_text(status: &Status, text: String) -> Status {
    if status.details().is_empty() {
        Status::new(status.code(), text)
    } else {
        Status::with_error_details(status.code(), text, status.get_error_details())
    }
}

fn missing_grant((resource, action): (AclResource, AclAction), text: String) -> Status {
    let parameters = [("resource", resource.as_str_name()), ("action", action.as_str_name())];
    with_reason(tonic::Code::PermissionDenied, text, RefusalReason::new("MISSING_PERMISSION", &parameters))
}

/// Returns the status for an invalid request.
pub fn invalid(message: impl Into<String>) -> Status {
    Status::invalid_argument(message)
}

/// Returns the status for a request that is not a message of the contract (08/E-4).
pub fn malformed_request(rpc: &str, error: &prost::DecodeError) -> Status {
    invalid(format!("The request is not a valid message for {rpc}: {error}"))
}

/// Returns the status for an RPC that is not implemented. Nothing else about the request was checked.
pub fn unimplemented(rpc: &str) -> Status {
    Status::unimplemented(format!("{rpc} is not implemented by this server yet"))
}

/// Returns the status for a path that names no RPC of any service (08/G-4).
pub fn unknown_method(path: &str) -> Status {
    Status::unimplemented(format!("Unknown method {path}"))
}

/// Returns the status for an unknown tenant (08/T-3).
pub fn tenant_not_allowed() -> Status {
    with_reason(tonic::Code::PermissionDenied, "Tenant not allowed", RefusalReason::new("UNKNOWN_TENANT", &[]))
}

/// Returns the status for calls to a new cluster that has not stored its first objects yet (08 section 1, step 4).
pub fn initializing() -> Status {
    Status::unavailable("Server Initializing")
}

/// Returns the status for a call without a token (08/N-3).
pub fn no_token() -> Status {
    let text = "Token is empty: this listener needs one in `authorization`";
    with_reason(tonic::Code::Unauthenticated, text, RefusalReason::new("NO_TOKEN", &[]))
}

/// Returns the status for an expired token (08/N-5).
pub fn token_expired() -> Status {
    with_reason(
        tonic::Code::Unauthenticated,
        "Token is not active: it has expired",
        RefusalReason::new("INVALID_TOKEN", &[]),
    )
}

/// Returns the status for a certificate whose subject cannot be read (08/N-2).
pub fn invalid_certificate() -> Status {
    Status::unauthenticated("Invalid certificate: its subject cannot be read")
}

/// Returns the status for a certificate whose name would select the Principal of a group (08/N-2).
pub fn certificate_of_group() -> Status {
    Status::unauthenticated("Invalid certificate: names that begin with group: are reserved for groups")
}

/// Returns the status for a certificate that identifies no caller (08/N-2).
pub fn certificate_without_name() -> Status {
    Status::unauthenticated("Invalid certificate: its subject has no common name; issue one with a single name")
}

/// Returns the status for a certificate or token that would select the rights of callers without either (08/P-3).
pub fn reserved_name() -> Status {
    Status::unauthenticated("The name anonymous is reserved for callers that are not authenticated")
}

/// Returns the status for a subject such as `CN=bob,CN=Users`, in which one name may be that of many people (08/N-2).
pub fn certificate_with_several_names() -> Status {
    Status::unauthenticated("Invalid certificate: its subject has several common names; issue one with a single name")
}

/// Returns the status for a token that is not cached while the identity provider does not answer (08/N-5).
pub fn identity_provider_unavailable() -> Status {
    Status::unavailable("The identity provider does not answer, so the server cannot check this token; try again")
}

/// Returns the status for a caller without the grant that an RPC needs (08 section 1, step 6). Without a tenant, the
/// grant must apply to all of them.
pub fn missing_permissions(needed: (AclResource, AclAction), tenant: Option<&str>) -> Status {
    let place = tenant.map_or("for all tenants".to_owned(), |tenant| format!("in the tenant {tenant}"));
    missing_grant(needed, format!("Missing permissions: {} is needed {place}", grant_text(needed)))
}

/// Returns the status for a caller whose ACLs are for certain names only (08/A-5).
pub fn name_not_allowed(needed: (AclResource, AclAction), tenant: &str, what: &str) -> Status {
    missing_grant(
        needed,
        format!(
            "Missing permissions: {} is needed in the tenant {tenant}; you have it for certain names only, and {what}",
            grant_text(needed)
        ),
    )
}

/// Returns the status for a caller that may change user tasks only in its own name (06/U-45a).
pub fn other_user_not_allowed(needed: (AclResource, AclAction), tenant: &str, caller: &str) -> Status {
    missing_grant(
        needed,
        format!(
            "Missing permissions: {} is needed in the tenant {tenant} to act for another user than yourself, {caller}",
            grant_text(needed)
        ),
    )
}

/// Adds the likely cause to the refusal of a caller whose token lacks groups.
pub fn with_omitted_groups(refusal: &Status) -> Status {
    let cause = "Your identity provider has left your groups out of the token, because they are too many";
    with_text(refusal, format!("{}. {cause}", refusal.message()))
}

/// Returns the status for a caller that has neither an inbox nor the grant for all user tasks (08/A-11).
pub fn no_inbox(needed: (AclResource, AclAction), tenant: &str) -> Status {
    missing_grant(needed, format!("{}, or the right `inbox`", missing_permissions(needed, Some(tenant)).message()))
}

fn grant_text((resource, action): (AclResource, AclAction)) -> String {
    format!("{} over {}", action.as_str_name(), resource.as_str_name())
}

/// Returns the status for a change above a quota. Nothing was done, so the client may retry after `delay` (07/Q-7).
/// `quotas` describes the quotas of the caller.
pub fn quota_exceeded(delay: Duration, quotas: &str) -> Status {
    let text = format!("Quota exceeded. Retry after {}ms. {quotas}", delay.as_millis());
    let mut details = ErrorDetails::with_retry_info(Some(delay));
    details.set_error_info("QUOTA_EXCEEDED", REASON_DOMAIN, []);
    Status::with_error_details(tonic::Code::ResourceExhausted, text, details)
}

/// Returns the status that ends an open stream when the permissions of its caller have changed. They are checked again
/// when the client opens a new stream (08/G-2).
pub fn permissions_changed() -> Status {
    Status::unavailable("Your rights have changed; open the stream again")
}

/// Returns the status for a resource without a tenant if the caller's ACLs are for one tenant (08/A-6).
pub fn only_from_another_tenant(resource: AclResource, tenant: &str) -> Status {
    let resource = resource.as_str_name();
    Status::permission_denied(format!(
        "Missing permissions: {resource} belongs to no tenant, and your rights in {tenant} are for that tenant only"
    ))
}

/// Returns the status for every call on a connection beyond the limit.
pub fn too_many_connections() -> Status {
    from_shard_error(&ShardError::Exhausted("the server is overloaded: there are too many connections".to_owned()))
}

/// Returns the status for calls during shutdown (08/F-1).
pub fn shutting_down() -> Status {
    Status::unavailable(SHUTTING_DOWN)
}

/// Returns the status for a call that exceeds its deadline. The command may still take effect (03/E-002).
pub fn deadline_exceeded(limit: Duration) -> Status {
    Status::deadline_exceeded(format!(
        "The server could not complete the request within {} s; it may still take effect",
        limit.as_secs_f64()
    ))
}

/// Returns the status for a message above the size limit (01/SIZ-4, 08/X-1). It is permanent, hence without RetryInfo.
pub fn message_too_large(length: usize) -> Status {
    Status::resource_exhausted(format!(
        "The request message has {length} bytes, more than the limit of {} bytes",
        limits::MAX_MESSAGE_BYTES
    ))
}

/// Returns the status code of a unary response. That of a failed call is in the headers, because there is no message.
pub fn code_of(response: &Response<ResponseBody>) -> tonic::Code {
    match response.body() {
        ResponseBody::Message(_) => tonic::Code::Ok,
        _ => {
            let code = response.headers().get(Status::GRPC_STATUS);
            code.map_or(tonic::Code::Unknown, |code| tonic::Code::from_bytes(code.as_bytes()))
        }
    }
}

/// Returns the status for a client that violates the protocol of gRPC over HTTP/2.
pub fn protocol_error(message: impl Into<String>) -> Status {
    Status::internal(message)
}

/// Returns the status for a reply of another type than the command promises. That is a bug of the server.
pub fn unexpected_reply() -> Status {
    Status::internal("internal error")
}

/// Converts a rejection by the machine. It never has RetryInfo, because the same request cannot succeed later (08/Q-8).
pub fn from_rejection(rejection: &Rejection) -> Status {
    let (code, text) = (grpc_code(rejection.code), rejection.message.clone());
    match rejection.reason.as_deref() {
        Some(reason) => with_reason(code, text, reason.clone()),
        None => Status::new(code, text),
    }
}

/// Converts the error of a shard or a Python handler. Only temporary errors have RetryInfo (08/Q-8); otherwise clients
/// would retry silently. The text of internal errors stays in the log (08 section 13).
pub fn from_shard_error(error: &ShardError) -> Status {
    match error {
        ShardError::Rejected(rejection) => from_rejection(rejection),
        ShardError::Unavailable(message) => Status::unavailable(message.clone()),
        ShardError::NotLeader => Status::unavailable(error.to_string()),
        ShardError::Exhausted(message) => Status::with_error_details(
            tonic::Code::ResourceExhausted,
            message.clone(),
            ErrorDetails::with_retry_info(Some(limits::RETRY_DELAY)),
        ),
        ShardError::DiskFull(message) => Status::resource_exhausted(message.clone()),
        ShardError::Internal(id) => Status::internal(format!("internal error {id}")),
    }
}

/// Returns the response to a failed call.
pub fn error_response(status: Status) -> Response<ResponseBody> {
    truncate(status).into_http()
}

/// Shortens the text of a status to the length that clients accept ([`limits::MAX_STATUS_BYTES`]), and adds a note if
/// text is missing.
pub fn truncate(status: Status) -> Status {
    let (text, is_detailed) = (status.message(), !status.details().is_empty());
    let mut taken = 0;
    let end = text.char_indices().find(|(_, character)| {
        taken += header_bytes(*character, is_detailed);
        taken > limits::MAX_STATUS_BYTES
    });
    let Some((end, _)) = end else { return status };
    with_text(&status, format!("{}... ({} more bytes were cut)", &text[..end], text.len() - end))
}

/// Returns the size of a character in headers: percent-encoded in the text, and once more in Base64 if there are
/// details.
fn header_bytes(character: char, is_detailed: bool) -> usize {
    let is_plain = character.is_ascii_graphic() && !"\"#%<>`?{}".contains(character);
    let length = character.len_utf8();
    (if is_plain { 1 } else { 3 * length }) + (if is_detailed { 2 * length } else { 0 })
}

/// Returns the gRPC code with the number of the machine's code.
fn grpc_code(code: RejectionCode) -> tonic::Code {
    tonic::Code::from_i32(code as i32)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Every rejection by the machine keeps its code and text (08 section 13).
    #[test]
    fn rejections_keep_their_code() {
        let table = [
            (RejectionCode::InvalidArgument, tonic::Code::InvalidArgument),
            (RejectionCode::NotFound, tonic::Code::NotFound),
            (RejectionCode::AlreadyExists, tonic::Code::AlreadyExists),
            (RejectionCode::ResourceExhausted, tonic::Code::ResourceExhausted),
            (RejectionCode::FailedPrecondition, tonic::Code::FailedPrecondition),
            (RejectionCode::Aborted, tonic::Code::Aborted),
            (RejectionCode::Unimplemented, tonic::Code::Unimplemented),
        ];
        for (code, expected) in table {
            let status = from_shard_error(&ShardError::Rejected(Rejection::new(code, "why")));
            assert_eq!((status.code(), status.message()), (expected, "why"));
            assert!(status.details().is_empty(), "08/Q-8: no RetryInfo on a permanent refusal");
        }
    }

    /// 08/Q-8: overload is retryable and has a delay.
    #[test]
    fn only_overload_carries_retry_info() {
        let overload = from_shard_error(&ShardError::Exhausted("busy".into()));
        assert_eq!(overload.code(), tonic::Code::ResourceExhausted);
        let retry = overload.get_details_retry_info().unwrap();
        assert_eq!(retry.retry_delay, Some(limits::RETRY_DELAY));
        assert!(message_too_large(5_000_000).details().is_empty());
        assert!(from_shard_error(&ShardError::Unavailable("starting".into())).details().is_empty());
    }

    /// 08/X-9: the headers of any error are short enough for every client, and a note says if text is missing.
    #[test]
    fn long_texts_are_truncated() {
        let limit = limits::MAX_STATUS_BYTES;
        for (character, expected) in
            [("a", limit), (" ", limit / 3), ("é", limit / 6), ("語", limit / 9), ("😀", limit / 12)]
        {
            let text = character.repeat(2 * limit);
            for status in [invalid(&text), from_shard_error(&ShardError::Exhausted(text.clone()))] {
                let properties = |status: &Status| {
                    let retry = status.get_details_retry_info();
                    (status.code(), retry.and_then(|retry| retry.retry_delay))
                };
                let (whole, is_detailed) = (properties(&status), !status.details().is_empty());
                let status = truncate(status);
                let mut headers = http::HeaderMap::new();
                status.add_header(&mut headers).unwrap();
                let length: usize = headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 32).sum();
                assert!(length < limit + 1024, "{length} bytes of headers for {character:?}");
                assert_eq!(properties(&status), whole);
                let (start, note) = status.message().split_once("... (").unwrap();
                assert!(text.starts_with(start) && note.ends_with("more bytes were cut)"));
                assert!(is_detailed || start.chars().count() == expected, "as much as fits");
            }
        }
        let text = "a".repeat(limit);
        assert_eq!(truncate(invalid(&text)).message(), text);
    }

    /// 08 section 13: INTERNAL reveals only the id under which the log has the cause.
    #[test]
    fn internal_errors_show_an_id_only() {
        let status = from_shard_error(&ShardError::Internal("4f2a".into()));
        assert_eq!((status.code(), status.message()), (tonic::Code::Internal, "internal error 4f2a"));
    }
}
