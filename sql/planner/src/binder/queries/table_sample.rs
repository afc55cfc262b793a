//! TABLESAMPLE: a condition on the keys of a table's rows.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::TableSample;
use alluvium_types::cast::CastContext as Context;
use alluvium_types::functions::extensions::tsm_system_rows;
use alluvium_types::functions::{Body, EvalContext, FunctionRef, HIDDEN_ARGUMENT, ScalarFunction, Volatility};
use alluvium_types::{DataType, Datum, KeySecret};

use crate::binder::Binder;
use crate::binder::names::{Clause, Level, Namespace, Scope};
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;

/// SYSTEM sampling selects keys together if they differ only in this many low bits. Such keys play the role of the rows
/// of one page in PostgreSQL.
const NEIGHBOURS_BITS: u8 = 6;

const fn sampling(name: &'static str, eval: fn(&EvalContext, &[Datum]) -> Result<Datum>) -> ScalarFunction {
    ScalarFunction {
        name,
        operator: false,
        args: &[DataType::BYTEA, DataType::FLOAT4, DataType::FLOAT8, HIDDEN_ARGUMENT],
        variadic: false,
        result: DataType::BOOL,
        strict: false,
        volatility: Volatility::Stable,
        body: Body::Plain(eval),
    }
}

// No name in SQL stands for them, so they are not in the registry.
static BERNOULLI: ScalarFunction = sampling("bernoulli", |context, args| is_sampled(context, args, 0));
static SYSTEM: ScalarFunction = sampling("system", |context, args| is_sampled(context, args, NEIGHBOURS_BITS));

/// Returns whether a condition implements TABLESAMPLE. The recheck of a concurrently updated row skips this condition,
/// so the row stays in the sample even if its key has changed.
pub(crate) fn is_sampling(condition: &Scalar) -> bool {
    matches!(condition, Scalar::Call { function, .. } if function.is(&SYSTEM) || function.is(&BERNOULLI))
}

/// Reads the argument with the table's secret. Without a secret, samples would reveal keys that the role may not read.
pub(super) fn secret_of(argument: &Datum) -> Result<KeySecret> {
    match argument {
        Datum::Bytea(bytes) if let Ok(bytes) = bytes[..].try_into() => Ok(KeySecret(bytes)),
        _ => Err(SqlError::internal("TABLESAMPLE has no secret")),
    }
}

fn is_sampled(context: &EvalContext, args: &[Datum], ignored_bits: u8) -> Result<Datum> {
    let invalid = |message: &str| Err(SqlError::new(SqlState::INVALID_TABLESAMPLE_ARGUMENT, message));
    let [Datum::Bytea(locator), percent, seed, secret] = args else {
        return Err(SqlError::internal("invalid TABLESAMPLE arguments"));
    };
    let share = match percent {
        Datum::Float4(percent) if (0.0..=100.0).contains(percent) => f64::from(*percent) / 100.0,
        Datum::Null => return invalid("TABLESAMPLE parameter cannot be null"),
        _ => return invalid("sample percentage must be between 0 and 100"),
    };
    let seed = match seed {
        Datum::Float8(seed) => seed.to_bits(),
        // Another sample for each statement.
        _ => context.statement_timestamp_us.cast_unsigned(),
    };
    let (key, _) = alluvium_types::functions::split_locator(locator)?;
    let (last, others) = key.split_last().unwrap_or((&0, &[]));
    let hash = secret_of(secret)?.hash(&[&seed.to_be_bytes(), others, &[last >> ignored_bits]]);
    // 53 bits are what a float holds.
    Ok(Datum::Bool(((hash >> 11) as f64 / (1u64 << 53) as f64) < share))
}

impl Binder<'_> {
    /// The sampled rows of a table.
    pub(crate) fn sampled(
        &mut self,
        rel: Rel,
        names: &Namespace,
        sample: &TableSample,
        parent: Option<&Scope<'_>>,
    ) -> Result<Rel> {
        let scan = names.items.first().and_then(|item| match &item.columns {
            crate::binder::names::ItemColumns::Table(scan) => Some(scan),
            crate::binder::names::ItemColumns::Listed(_) => item.renamed.as_ref(),
        });
        let Some(scan) = scan else {
            let message = "TABLESAMPLE clause can only be applied to tables and materialized views";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        };
        let method = &sample.method.0;
        let is_named = |function: &&ScalarFunction| {
            function.name == method.name && (method.schema().is_none() || method.is_system())
        };
        let by_share = [&SYSTEM, &BERNOULLI].into_iter().find(is_named);
        let is_by_count = method.name == tsm_system_rows::METHOD && self.overloads(method).has_builtins();
        if by_share.is_none() && !is_by_count {
            let message = format!("tablesample method {} does not exist", method.dotted());
            return Err(self.place(SqlError::new(SqlState::UNDEFINED_OBJECT, message), method.pos));
        }
        let [size] = sample.args.as_slice() else {
            let message =
                format!("tablesample method {} requires 1 argument, not {}", method.dotted(), sample.args.len());
            return Err(self.place(SqlError::new(SqlState::INVALID_TABLESAMPLE_ARGUMENT, message), method.pos));
        };
        let namespace = Namespace::default();
        let level = Level::default();
        let scope = Scope { namespace: &namespace, parent, level: &level, clause: Clause::From };
        let size = self.expr(size, &scope)?;
        let Some(function) = by_share else {
            if sample.seed.is_some() {
                let message = format!("tablesample method {} does not support REPEATABLE", method.dotted());
                return Err(self.place(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message), method.pos));
            }
            return self.sampled_rows(rel, scan, size);
        };
        let percent = self.coerce(size, DataType::FLOAT4, Context::Assignment)?;
        let seed = match &sample.seed {
            Some(seed) => {
                let seed = self.expr(seed, &scope)?;
                if matches!(&seed, Scalar::Literal { value, .. } if value.is_null()) {
                    let message = "TABLESAMPLE REPEATABLE parameter cannot be null";
                    return Err(SqlError::new(SqlState::INVALID_TABLESAMPLE_REPEAT, message));
                }
                self.coerce(seed, DataType::FLOAT8, Context::Assignment)?
            }
            None => Scalar::null(DataType::FLOAT8),
        };
        let args = vec![self.columns.scalar(scan.key()), percent, seed, scan.sample_secret()];
        Ok(rel.filtered(vec![Scalar::Call {
            function: FunctionRef::builtin(function),
            args,
            data_type: DataType::BOOL,
        }]))
    }
}
