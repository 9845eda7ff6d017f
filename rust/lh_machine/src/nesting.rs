//! Limits the nesting of requests, so that they can be decoded again.
//!
//! Log entries, records and responses enclose a request in further messages, and decoders accept only 100 nested
//! messages.

use std::sync::LazyLock;

use bytes::{Buf, BufMut, Bytes};
use prost::{
    DecodeError, Message,
    encoding::{DecodeContext, WireType, decode_key, message},
};

/// Maximum number of messages that enclose a request, wherever it is stored or sent.
const ENCLOSING_MESSAGES_MAX: usize = 16;

/// The state of a decoder inside that many messages. prost has no constructor for it, so a probe decodes such messages.
static ENCLOSED: LazyLock<DecodeContext> = LazyLock::new(|| {
    let key = 1 << 3 | WireType::LengthDelimited as u8;
    let nested: Vec<u8> = (0..=ENCLOSING_MESSAGES_MAX).rev().flat_map(|inner| [key, 2 * inner as u8]).collect();
    DepthProbe::decode(nested.as_slice()).expect("the messages are well-formed").innermost
});

/// Decodes a request as if [`ENCLOSING_MESSAGES_MAX`] messages enclosed it.
///
/// # Errors
/// The request is malformed or nested too deeply.
pub fn decode<M: Message + Default>(request: Bytes) -> Result<M, DecodeError> {
    let mut message = M::default();
    merge(&mut message, request)?;
    Ok(message)
}

/// Decodes further fields of a request in the same way.
pub(crate) fn merge(message: &mut impl Message, request: Bytes) -> Result<(), DecodeError> {
    let context = &*ENCLOSED;
    let mut fields = &request[..];
    while !fields.is_empty() {
        let (tag, wire_type) = decode_key(&mut fields)?;
        message.merge_field(tag, wire_type, &mut fields, context.clone())?;
    }
    Ok(())
}

/// A message that keeps the state with which the decoder reaches its innermost field.
#[derive(Default)]
struct DepthProbe {
    innermost: DecodeContext,
}

impl Message for DepthProbe {
    fn merge_field(
        &mut self,
        _tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        self.innermost = context.clone();
        message::merge(wire_type, self, buffer, context)
    }

    fn encode_raw(&self, _buffer: &mut impl BufMut) {}

    fn encoded_len(&self) -> usize {
        0
    }

    fn clear(&mut self) {}
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use crate::{
        Command,
        internal::{Batch, command::Kind},
        pb,
    };

    use super::*;

    fn request(ids: usize, name: &str) -> pb::DeleteWfRunRequest {
        let mut id = pb::WfRunId { id: name.into(), parent_wf_run_id: None };
        for _ in 1..ids {
            id = pb::WfRunId { id: name.into(), parent_wf_run_id: Some(Box::new(id)) };
        }
        pb::DeleteWfRunRequest { id: Some(id) }
    }

    /// Accepted requests can be read from the log; those that cannot are refused.
    #[test]
    fn accepted_requests_can_be_read_from_the_log() {
        let mut deepest = 0;
        for ids in 1..120 {
            let request = request(ids, "order");
            let accepted = decode::<pb::DeleteWfRunRequest>(request.encode_to_vec().into());
            let command = Command { tenant: "default".into(), kind: Some(Kind::DeleteWfRun(request.clone())) };
            let logged = Batch { commands: vec![command], ..Batch::default() }.encode_to_vec();
            if let Ok(accepted) = accepted {
                assert_eq!(accepted, request);
                Batch::decode(&logged[..]).unwrap();
                deepest = ids;
            }
        }
        assert_eq!(deepest, 100 - ENCLOSING_MESSAGES_MAX);
        assert!(
            pb::DeleteWfRunRequest::decode(&request(100, "order").encode_to_vec()[..]).is_ok(),
            "the limit of prost alone does not refuse it"
        );
    }

    /// The shortest request that is too deep is refused; with one message less it is accepted.
    #[test]
    fn short_requests_are_not_too_deep() {
        let nested = |ids| request(ids, "").encode_to_vec();
        assert!(decode::<pb::DeleteWfRunRequest>(nested(100 - ENCLOSING_MESSAGES_MAX).into()).is_ok());
        assert!(decode::<pb::DeleteWfRunRequest>(nested(101 - ENCLOSING_MESSAGES_MAX).into()).is_err());
    }

    /// Requests with fields of all kinds, and without fields, are decoded unchanged.
    #[test]
    fn requests_are_decoded_unchanged() {
        let request = pb::RunWfRequest {
            wf_spec_name: "order".repeat(100),
            variables: [("n".to_owned(), pb::VariableValue::default())].into(),
            revision: Some(3),
            ..Default::default()
        };
        assert_eq!(decode::<pb::RunWfRequest>(request.encode_to_vec().into()).unwrap(), request);
        assert_eq!(decode::<pb::RunWfRequest>(Bytes::new()).unwrap(), pb::RunWfRequest::default());
        assert!(decode::<pb::RunWfRequest>(Bytes::from_static(b"\x0a\x05ab")).is_err());
    }
}
