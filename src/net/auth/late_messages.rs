//! Handshake messages that come after the handshake (RFC 8446, section 4.6). A record may have several of them, or a
//! part of one.

use super::tls::TlsError;

const NEW_SESSION_TICKET: u8 = 4;
/// Type of the message that announces the sender's next key.
pub(super) const KEY_UPDATE: u8 = 24;

/// Announcement that the peer's next record has its next key.
pub(super) struct KeyUpdate {
    /// Whether this side has to change its key too.
    pub(super) is_requested: bool,
}

/// Reader of the messages. Tickets are dropped, because no session is resumed.
#[derive(Default)]
pub(super) struct LateMessages {
    /// Beginning of the current message.
    head: [u8; 5],
    head_bytes: usize,
    /// Bytes of a ticket that are still to come.
    ticket_bytes: u32,
}

impl LateMessages {
    /// Reads the content of one record.
    pub(super) fn read(&mut self, content: &[u8]) -> Result<Option<KeyUpdate>, TlsError> {
        for (count, byte) in (1..).zip(content) {
            if self.ticket_bytes > 0 {
                self.ticket_bytes -= 1;
                continue;
            }
            self.head[self.head_bytes] = *byte;
            self.head_bytes += 1;
            match self.head[..self.head_bytes] {
                [_] | [_, _] | [_, _, _] | [KEY_UPDATE, 0, 0, 1] => {}
                [NEW_SESSION_TICKET, high, middle, low] => {
                    (self.head_bytes, self.ticket_bytes) = (0, u32::from_be_bytes([0, high, middle, low]));
                }
                // A change of keys ends its record.
                [KEY_UPDATE, 0, 0, 1, request @ (0 | 1)] if content.len() == count => {
                    self.head_bytes = 0;
                    return Ok(Some(KeyUpdate { is_requested: request == 1 }));
                }
                _ => return Err(unexpected()),
            }
        }
        Ok(None)
    }

    /// Returns whether no message is incomplete. Only then may a record of another type come.
    pub(super) fn is_between(&self) -> bool {
        self.head_bytes == 0 && self.ticket_bytes == 0
    }
}

/// Returns the error for a record that is authentic, but breaks the protocol.
pub(super) fn unexpected() -> TlsError {
    TlsError::Other { why: "the peer sent a message that is not allowed after the handshake".to_owned() }
}
