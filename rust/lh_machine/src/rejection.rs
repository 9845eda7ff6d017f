//! Describes the refusal of an invalid command: a gRPC status, a message, and a reason for programs.

use std::{collections::BTreeMap, fmt};

/// The gRPC statuses that the machine returns. The numbers are those of gRPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i32)]
pub enum RejectionCode {
    /// The request itself is invalid.
    InvalidArgument = 3,
    /// The named object does not exist.
    NotFound = 5,
    /// The object already exists.
    AlreadyExists = 6,
    /// The object belongs to another user.
    PermissionDenied = 7,
    /// A record or request limit would be exceeded.
    ResourceExhausted = 8,
    /// The current state does not allow the command.
    FailedPrecondition = 9,
    /// Metadata changed between evaluation and write: the caller evaluates the request again.
    Aborted = 10,
    /// The feature is not implemented.
    Unimplemented = 12,
    /// A bug of the server, or a damaged store.
    Internal = 13,
    /// Another shard has the tree, or will have it soon. The server repeats the command there.
    Unavailable = 14,
}

impl RejectionCode {
    /// Returns the status with this number; `None` if the machine never returns it.
    pub fn from_number(number: i32) -> Option<Self> {
        let all = [
            Self::InvalidArgument,
            Self::NotFound,
            Self::AlreadyExists,
            Self::PermissionDenied,
            Self::ResourceExhausted,
            Self::FailedPrecondition,
            Self::Aborted,
            Self::Unimplemented,
            Self::Internal,
            Self::Unavailable,
        ];
        all.into_iter().find(|code| *code as i32 == number)
    }
}

/// What a program needs to know about a refusal. Clients get it as `google.rpc.ErrorInfo` (03/E-1230).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusalReason {
    /// A constant in upper case, such as `NOT_FOUND`.
    pub code: String,
    /// The names and values that the message mentions.
    pub parameters: BTreeMap<String, String>,
}

impl RefusalReason {
    /// Creates a reason with these parameters.
    pub fn new(code: &str, parameters: &[(&str, &str)]) -> Self {
        let parameters = parameters.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Self { code: code.to_owned(), parameters }
    }
}

/// The refusal of a command, which has left the state unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The gRPC status.
    pub code: RejectionCode,
    /// One sentence for the client.
    pub message: String,
    /// Set for the refusals to which programs react.
    pub reason: Option<Box<RefusalReason>>,
}

impl Rejection {
    /// Creates a rejection with this status and message.
    pub fn new(code: RejectionCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), reason: None }
    }

    /// Adds a reason with these parameters.
    #[must_use]
    pub fn because(self, code: &str, parameters: &[(&str, &str)]) -> Self {
        Self { reason: Some(Box::new(RefusalReason::new(code, parameters))), ..self }
    }

    /// Creates the rejection for an object that does not exist. `kind` is the name of its message.
    pub fn missing(kind: &str, id: &str) -> Self {
        Self::not_found(format!("Couldn't find {kind} {id}.")).because("NOT_FOUND", &[("kind", kind), ("id", id)])
    }

    /// Creates a rejection with `INVALID_ARGUMENT`.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(RejectionCode::InvalidArgument, message)
    }

    /// Creates a rejection with `NOT_FOUND`.
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(RejectionCode::NotFound, message)
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?}: {}", self.code, self.message)
    }
}

impl std::error::Error for Rejection {}
