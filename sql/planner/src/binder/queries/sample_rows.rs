//! TABLESAMPLE SYSTEM_ROWS: the first rows of a table in a random order.
//!
//! The order is that of a hash of each row's locator. The seed of the hash comes from an uncorrelated subquery, which is evaluated once
//! in an execution. A join that reads the sample several times therefore gets the same rows, and the next execution gets other rows.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::cast::CastContext;
use alluvium_types::functions::framework::define::{bytea, float8, scalar};
use alluvium_types::functions::{FunctionRef, HIDDEN_ARGUMENT, MEMBER_TABLE, Overloads, ScalarFunction};
use alluvium_types::{DataType as T, Datum};

use super::table_sample::secret_of;
use crate::binder::Binder;
use crate::logical::rel::{Rel, Scan, WindowCall};
use crate::logical::scalar::{Order, Scalar, Subquery, SubqueryKind};

/// The function that computes the sort key of a row from its locator, the seed and the table's secret.
static RANK: ScalarFunction = scalar("sample_rank", &[T::BYTEA, T::FLOAT8, HIDDEN_ARGUMENT], T::INT8, |_, args| {
    let seed = float8(&args[1])?.to_be_bytes();
    Ok(Datum::Int8(secret_of(&args[2])?.hash(&[&seed, &bytea(&args[0])?[..]]).cast_signed()))
});

/// The function that checks the number of rows. LIMIT would take NULL for all rows.
static SIZE: ScalarFunction = scalar("sample_size", &[T::INT8], T::INT8, |_, args| match args[0] {
    Datum::Int8(rows @ 0..) => Ok(Datum::Int8(rows)),
    Datum::Null => Err(SqlError::new(SqlState::INVALID_TABLESAMPLE_ARGUMENT, "TABLESAMPLE parameter cannot be null")),
    _ => Err(SqlError::new(SqlState::INVALID_TABLESAMPLE_ARGUMENT, "sample size must not be negative")),
})
.nullable();

/// Returns whether an operator computes the random order of a sample.
pub(super) fn ranks_sample(rel: &Rel) -> bool {
    let Rel::Map { exprs, .. } = rel else { return false };
    matches!(exprs.last(), Some((_, Scalar::Call { function, .. })) if function.is(&RANK))
}

impl Binder<'_> {
    /// Chooses `size` rows of `rel`, which has the visible rows of `scan`. Each partition or child table gives that many.
    pub(super) fn sampled_rows(&mut self, rel: Rel, scan: &Scan, size: Scalar) -> Result<Rel> {
        let call = |function: &'static ScalarFunction, args| Scalar::Call {
            function: FunctionRef::builtin(function),
            args,
            data_type: function.result,
        };
        let limit = call(&SIZE, vec![self.coerce(size, T::INT8, CastContext::Assignment)?]);
        let hash = call(&RANK, vec![self.columns.scalar(scan.key()), self.sample_seed()?, scan.sample_secret()]);
        let rank = self.columns.add(T::INT8, RANK.name);
        let keys = vec![Order { expr: self.columns.scalar(rank), descending: false, nulls_first: false }];
        let input = Box::new(rel.mapped(vec![(rank, hash)]));
        if scan.inherit {
            let partition_by = vec![call(&MEMBER_TABLE, vec![self.columns.scalar(scan.key())])];
            let number = self.columns.add(T::INT8, "row_number");
            let calls = vec![(number, WindowCall { partition_by, order_by: keys, ..WindowCall::row_number() })];
            let function = Overloads::builtin("<=").operator(Some(T::INT8), T::INT8)?.function;
            let args = vec![self.columns.scalar(number), self.evaluated_once(limit, SIZE.name)];
            return Ok(Rel::Window { input, calls }.filtered(vec![Scalar::Call {
                function,
                args,
                data_type: T::BOOL,
            }]));
        }
        let sorted = Rel::Sort { input, keys };
        Ok(Rel::Limit { input: Box::new(sorted), limit: Some(limit), offset: None, ties: Vec::new() })
    }

    /// Builds the expression `(SELECT random())`.
    fn sample_seed(&mut self) -> Result<Scalar> {
        let function = Overloads::builtin("random").function(&[])?.function;
        Ok(self.evaluated_once(Scalar::Call { function, args: Vec::new(), data_type: T::FLOAT8 }, "seed"))
    }

    /// Builds the expression `(SELECT value AS name)`.
    pub(crate) fn evaluated_once(&mut self, value: Scalar, name: &'static str) -> Scalar {
        let data_type = value.data_type();
        let column = self.columns.add(data_type, name);
        let query = Rel::unit().mapped(vec![(column, value)]);
        let subquery =
            Subquery { kind: SubqueryKind::Scalar, query, output: vec![column], data_type, is_subplan: false };
        Scalar::Subquery(Box::new(subquery))
    }
}
