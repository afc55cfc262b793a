//! The server's messages in a session, appended to an output buffer.

use alluvium_base::error::{ErrorFields, Result, SqlError};
use alluvium_notifications::Notification;
use alluvium_planner::plan::OutputColumn;
use alluvium_protocol::errors::write_fields;
use alluvium_protocol::frame::{self, finish, message};
use alluvium_session::{Format, Severity, TransactionStatus};
use alluvium_types::DataType;
use alluvium_types::text::encoding::Encoding;
use bytes::BufMut;

fn text(out: &mut Vec<u8>, text: &str) {
    text_in(Encoding::default(), out, text);
}

fn text_in(encoding: Encoding, out: &mut Vec<u8>, text: &str) {
    frame::text(out, &encoding.encode_lossy(text));
}

macro_rules! empty_messages {
    ($($(#[$doc:meta])* $name:ident = $type:literal),* $(,)?) => {
        $($(#[$doc])*
        pub fn $name(out: &mut Vec<u8>) {
            out.put_slice(&[$type, 0, 0, 0, 4]);
        })*
    };
}

empty_messages! {
    /// Appends a ParseComplete message.
    parse_complete = b'1',
    /// Appends a BindComplete message.
    bind_complete = b'2',
    /// Appends a CloseComplete message.
    close_complete = b'3',
    /// Appends a NoData message.
    no_data = b'n',
    /// Appends a PortalSuspended message.
    portal_suspended = b's',
    /// Appends an EmptyQueryResponse message.
    empty_query = b'I',
    /// Appends a CopyDone message.
    copy_done = b'c',
}

/// Appends a ParameterStatus message.
pub fn parameter_status(out: &mut Vec<u8>, name: &str, value: &str, encoding: Encoding) {
    message(out, b'S', |out| {
        text(out, name);
        text_in(encoding, out, value);
    });
}

/// Appends a ReadyForQuery message.
pub fn ready_for_query(out: &mut Vec<u8>, status: TransactionStatus) {
    out.put_slice(&[b'Z', 0, 0, 0, 5, status as u8]);
}

/// Appends a CommandComplete message.
pub fn command_complete(out: &mut Vec<u8>, tag: &str) {
    message(out, b'C', |out| text(out, tag));
}

/// Appends a ParameterDescription message.
pub fn parameter_description(out: &mut Vec<u8>, types: &[DataType]) {
    message(out, b't', |out| {
        out.put_u16(u16::try_from(types.len()).expect("statements have at most 65535 parameters"));
        types.iter().for_each(|data_type| out.put_u32(data_type.declared_oid()));
    });
}

/// Appends RowDescription. As in Bind, empty `formats` mean text for all columns, and a single format applies to all.
/// Fails with 22P05 for a name that the client's encoding cannot represent.
pub fn row_description(
    out: &mut Vec<u8>,
    columns: &[OutputColumn],
    formats: &[Format],
    encoding: Encoding,
) -> Result<()> {
    if encoding.is_foreign() {
        columns.iter().try_for_each(|column| encoding.encode(&column.name).map(drop))?;
    }
    message(out, b'T', |out| {
        out.put_u16(u16::try_from(columns.len()).expect("the binder bounds result columns"));
        for (position, column) in columns.iter().enumerate() {
            text_in(encoding, out, &column.name);
            let (table, attribute) = column.origin.unwrap_or((0, 0));
            out.put_u32(table);
            out.put_i16(attribute);
            out.put_u32(column.data_type.oid());
            out.put_i16(column.data_type.length());
            out.put_i32(column.data_type.modifier);
            out.put_i16(Format::of_column(formats, position) as i16);
        }
    });
    Ok(())
}

/// Turns the single-column DataRow at `start` in `out` into a FunctionCallResponse, which has no column count.
pub fn row_to_function_result(out: &mut Vec<u8>, start: usize) -> Result<()> {
    let [b'D', _, _, _, _, 0, 1, ..] = out[start..] else { return Err(SqlError::internal("a function has no result")) };
    out[start] = b'V';
    out.drain(start + 5..start + 7);
    finish(out, start + 1);
    Ok(())
}

/// CopyInResponse (`G`), CopyOutResponse (`H`) or CopyBothResponse (`W`) of `columns` columns.
pub fn copy_response(out: &mut Vec<u8>, message_type: u8, columns: usize, binary: bool) {
    message(out, message_type, |out| {
        out.put_u8(u8::from(binary));
        out.put_u16(u16::try_from(columns).expect("tables have at most 1600 columns"));
        (0..columns).for_each(|_| out.put_u16(u16::from(binary)));
    });
}

/// Appends an ErrorResponse message.
pub fn error(out: &mut Vec<u8>, severity: Severity, error: &SqlError, encoding: Encoding) {
    message(out, b'E', |out| fields(out, severity, error.fields(), encoding));
}

/// Appends a NoticeResponse message.
pub fn notice(out: &mut Vec<u8>, severity: Severity, notice: &ErrorFields, encoding: Encoding) {
    message(out, b'N', |out| fields(out, severity, notice, encoding));
}

/// Appends a NotificationResponse message.
pub fn notification(out: &mut Vec<u8>, notification: &Notification, encoding: Encoding) {
    message(out, b'A', |out| {
        out.put_u32(notification.process);
        text_in(encoding, out, &notification.channel);
        text_in(encoding, out, &notification.payload);
    });
}

fn fields(out: &mut Vec<u8>, severity: Severity, fields: &ErrorFields, encoding: Encoding) {
    write_fields(out, severity.as_str(), fields, |out, text| text_in(encoding, out, text));
}
