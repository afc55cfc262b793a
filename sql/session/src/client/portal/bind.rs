//! The Bind message.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;

use crate::client::Session;
use crate::features::cursors::duplicate_cursor;
use crate::features::portal::{BoundStatement, Portal};
use crate::format::Format;
use crate::plans::prepared::{HeldStatement, NamedStatement};

impl Session {
    /// The text of a statement, if binding it begins the transaction and might wait for a lock.
    pub fn text_of_locking_bind(&self, statement: &str) -> Option<String> {
        let named = self.named_statement(statement).ok()?;
        named.prepared.has_custom_parameters().then(|| named.text().to_owned())
    }

    /// Handles a Bind message. `parameters` are the values on the wire, decoded by the statement's types.
    /// The caller must then [start](Session::start_portal) a streaming portal, unless it fetches from it at once.
    pub fn bind(
        &mut self,
        portal: &str,
        statement: &str,
        parameter_formats: &[Format],
        parameters: &[Option<&[u8]>],
        result_formats: &[Format],
    ) -> Result<()> {
        if self.must_plan(statement) {
            self.context.interrupt.begin_work();
            self.context.interrupt.announce_long_work();
            self.plan_unnamed()?;
        }
        self.has_open_work = true;
        let named = self.named_statement(statement)?;
        self.bind_named(portal, statement, named, parameter_formats, parameters, result_formats)
    }

    /// Handles a Bind message for the unnamed portal like [`Session::bind`], unless it may have to plan or to wait. It then does
    /// nothing, and returns false.
    #[inline]
    pub fn try_bind(
        &mut self,
        statement: &str,
        parameter_formats: &[Format],
        parameters: &[Option<&[u8]>],
        result_formats: &[Format],
    ) -> Result<bool> {
        // A restored statement that is not planned yet cannot be found.
        let found = self.named_statement(statement).ok();
        let Some(named) = found.filter(|named| !named.prepared.has_custom_parameters()) else { return Ok(false) };
        self.has_open_work = true;
        self.bind_named("", statement, named, parameter_formats, parameters, result_formats).map(|()| true)
    }

    fn bind_named(
        &mut self,
        portal: &str,
        statement: &str,
        named: Arc<NamedStatement>,
        parameter_formats: &[Format],
        parameters: &[Option<&[u8]>],
        result_formats: &[Format],
    ) -> Result<()> {
        let prepared = &*named.prepared;
        let mut instance = named.instance.clone();
        self.check_acceptable(prepared.parsed.as_ref().map(|parsed| &parsed.ast))?;
        if !portal.is_empty() && self.context.connection.portals.contains(portal) {
            return Err(duplicate_cursor(portal));
        }
        let given = parameters.len();
        let wanted = prepared.parameters.len();
        if parameter_formats.len() > 1 && parameter_formats.len() != given {
            return Err(SqlError::new(
                SqlState::PROTOCOL_VIOLATION,
                format!("bind message has {} parameter formats but {given} parameters", parameter_formats.len()),
            ));
        }
        if given != wanted {
            return Err(SqlError::new(
                SqlState::PROTOCOL_VIOLATION,
                format!(
                    "bind message supplies {given} parameters, but prepared statement \"{statement}\" requires {wanted}"
                ),
            ));
        }
        let other_columns = self.borrowed_columns(prepared);
        let columns = other_columns.as_ref().unwrap_or(&prepared.columns).as_ref().map_or(0, |columns| columns.len());
        if result_formats.len() > 1 && result_formats.len() != columns {
            return Err(SqlError::new(
                SqlState::PROTOCOL_VIOLATION,
                format!("bind message has {} result formats but query has {columns} columns", result_formats.len()),
            ));
        }
        let values: Arc<[Datum]> = if parameters.is_empty() {
            instance.as_ref().map_or_else(|| Arc::from([]), |instance| instance.values.clone())
        } else {
            if prepared.has_custom_parameters() {
                self.transaction()?;
            }
            let eval: &EvalContext = self.spare_eval.renew(&self.context);
            let decode = |(position, value): (usize, &Option<&[u8]>)| {
                let Some(bytes) = value else { return Ok(Datum::Null) };
                let data_type = prepared.parameters[position];
                match Format::of_column(parameter_formats, position) {
                    Format::Binary => alluvium_types::binary::decode(bytes, data_type, eval),
                    Format::Text => eval.encoding.decode(bytes).and_then(|foreign| match foreign {
                        Some(text) => alluvium_types::text::parse(&text, data_type, eval),
                        None => std::str::from_utf8(bytes)
                            .map_err(|_| not_utf8())
                            .and_then(|text| alluvium_types::text::parse(text, data_type, eval)),
                    }),
                }
                .map_err(|error| with_parameter_context(error, position))
            };
            let mut values: Arc<[Datum]> = (0..given).map(|_| Datum::Null).collect();
            let places = Arc::get_mut(&mut values).expect("it is new");
            for (place, parameter) in places.iter_mut().zip(parameters.iter().enumerate()) {
                *place = decode(parameter)?;
            }
            prepared.check_domains(&values, eval)?;
            if let Some(instance) = &mut instance {
                *instance = Arc::new(instance.bind(&values, eval));
                values = instance.values.clone();
            }
            values
        };
        // An empty list means text, and needs no allocation here or in Describe.
        let formats = if result_formats.contains(&Format::Binary) { result_formats.to_vec() } else { Vec::new() };
        // A statement that is bound many times is still only one statement of its shape.
        let example_hints = named
            .example_hints
            .as_ref()
            .and_then(|_| Arc::make_mut(self.unnamed_statement.as_mut()?).example_hints.take());
        let held = HeldStatement::of_session(named);
        let statement = BoundStatement { instance, example_hints, ..BoundStatement::new(held, values) };
        let mut bound = Portal::new(statement, other_columns, formats);
        self.context.stamp_portal(&mut bound);
        self.insert_portal(portal, bound);
        Ok(())
    }
}

fn not_utf8() -> SqlError {
    SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for encoding \"UTF8\"")
}

fn with_parameter_context(error: SqlError, position: usize) -> SqlError {
    if error.fields().context.is_some() {
        return error;
    }
    error.with_context(format!("unnamed portal parameter ${}", position + 1))
}
