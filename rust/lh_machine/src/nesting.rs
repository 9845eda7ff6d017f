//! Limits the nesting of requests, so that they can be decoded again: log entries, records and responses enclose a
//! request in further messages, and decoders accept only 100 nested messages.

use bytes::{Buf, BufMut, Bytes};
use prost::{
    DecodeError, Message,
    encoding::{DecodeContext, WireType, encode_varint, encoded_len_varint, message},
};

/// Maximum number of messages that enclose a request, wherever it is stored or sent.
const ENCLOSING_MESSAGES_MAX: usize = 16;

/// Maximum number of nested messages that prost decodes.
const DECODER_NESTING_MAX: usize = 100;

/// Below this size no request is too deep: each nested message takes at least two bytes, a key and a length.
const ALWAYS_SHALLOW_BYTES: usize = 2 * (DECODER_NESTING_MAX - ENCLOSING_MESSAGES_MAX);

/// Key of the field that contains another enclosing message, and key of the field that contains the request.
const OUTER_KEY: u8 = 1 << 3 | WireType::LengthDelimited as u8;
const REQUEST_KEY: u8 = 2 << 3 | WireType::LengthDelimited as u8;

/// Decodes a request as if [`ENCLOSING_MESSAGES_MAX`] messages enclosed it.
///
/// # Errors
/// The request is malformed or nested too deeply.
pub fn decode<M: Message + Default>(request: Bytes) -> Result<M, DecodeError> {
    let mut message = M::default();
    merge(&mut message, request)?;
    Ok(message)
}

/// Decodes further fields of a request in the same way. Of the enclosing messages, only keys and lengths exist.
pub(crate) fn merge(message: &mut impl Message, request: Bytes) -> Result<(), DecodeError> {
    if request.len() < ALWAYS_SHALLOW_BYTES {
        return message.merge(request);
    }
    let mut lengths = [request.len() as u64; ENCLOSING_MESSAGES_MAX];
    for level in 1..ENCLOSING_MESSAGES_MAX {
        let inner = lengths[level - 1];
        lengths[level] = inner + 1 + encoded_len_varint(inner) as u64;
    }
    let mut enclosing = Vec::with_capacity(ENCLOSING_MESSAGES_MAX * 4);
    for (level, length) in lengths.into_iter().enumerate().rev() {
        enclosing.push(if level == 0 { REQUEST_KEY } else { OUTER_KEY });
        encode_varint(length, &mut enclosing);
    }
    NestedMessage(message).merge(enclosing.chain(request))
}

/// A message that contains the request or another enclosing message.
struct NestedMessage<'a, M>(&'a mut M);

impl<M: Message> Message for NestedMessage<'_, M> {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        message::encode(2, &*self.0, buffer);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        match tag {
            1 => message::merge(wire_type, self, buffer, context),
            _ => message::merge(wire_type, &mut *self.0, buffer, context),
        }
    }

    fn encoded_len(&self) -> usize {
        message::encoded_len(2, &*self.0)
    }

    fn clear(&mut self) {
        self.0.clear();
    }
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
        assert!(nested(101 - ENCLOSING_MESSAGES_MAX).len() >= ALWAYS_SHALLOW_BYTES);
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
