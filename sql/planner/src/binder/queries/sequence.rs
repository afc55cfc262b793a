//! A sequence in FROM: one row with its state.

use alluvium_base::error::Result;
use alluvium_catalog::system::SEQUENCE_COLUMNS;
use alluvium_catalog::{Privilege, Sequence};
use alluvium_syntax::ast::Alias;
use alluvium_types::functions::{FunctionRef, SessionTable, TableBody, TableFunction};
use alluvium_types::{DataType, Datum};

use crate::binder::Binder;
use crate::binder::names::Namespace;
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;

/// The table function that implements `SELECT … FROM sequence` by returning the sequence's state as one row. SQL cannot
/// call it by name, so it is not in the function registry.
static SEQUENCE_ROW: TableFunction = TableFunction {
    name: "sequence",
    args: &[DataType::REGCLASS],
    columns: SEQUENCE_COLUMNS,
    body: TableBody::Session(SessionTable::SequenceRow),
};

impl Binder<'_> {
    pub(crate) fn sequence(
        &mut self,
        sequence: &Sequence,
        visible: String,
        alias: Option<&Alias>,
    ) -> Result<(Rel, Namespace)> {
        self.depends_on(sequence.oid);
        let ids: Vec<_> = SEQUENCE_COLUMNS.iter().map(|(name, data_type)| self.columns.add(*data_type, name)).collect();
        self.accesses.open(sequence.oid, ids.clone(), &[Privilege::Select]);
        let columns = SEQUENCE_COLUMNS.iter().zip(&ids);
        let columns = columns.map(|((name, _), id)| ((*name).to_owned(), self.columns.scalar(*id))).collect();
        let schema = alias.is_none().then(|| self.schema_of(sequence.schema)).flatten();
        let args = vec![Scalar::Literal { value: Datum::Oid(sequence.oid), data_type: DataType::REGCLASS }];
        let rel = Rel::Function {
            function: FunctionRef::builtin(&SEQUENCE_ROW),
            args,
            ordinality: false,
            columns: ids,
            alias: visible.clone(),
        };
        let mut names = self.listed(visible, schema, columns, alias)?;
        names.items[0].oid = Some(sequence.oid);
        Ok((rel, names))
    }
}
