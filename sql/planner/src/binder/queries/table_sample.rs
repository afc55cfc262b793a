//! TABLESAMPLE: BERNOULLI is a condition on the keys of a table's rows, and SYSTEM is a property of its scan.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::TableSample;
use alluvium_types::cast::CastContext as Context;
use alluvium_types::functions::extensions::tsm_system_rows;
use alluvium_types::functions::{Body, FunctionRef, HIDDEN_ARGUMENT, ScalarFunction, ValueContext, Volatility};
use alluvium_types::{DataType, Datum, KeySecret};

use crate::binder::Binder;
use crate::binder::names::{Clause, Level, Namespace, Scope};
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;
use crate::plan::{SAMPLE_SEED, Sample, is_in_sample, null_sample_seed, sample_share};

// No name in SQL stands for the function, so it is not in the registry.
static BERNOULLI: ScalarFunction = ScalarFunction {
    name: "bernoulli",
    operator: false,
    args: &[DataType::BYTEA, DataType::FLOAT4, DataType::FLOAT8, HIDDEN_ARGUMENT],
    variadic: false,
    result: DataType::BOOL,
    strict: false,
    volatility: Volatility::Stable,
    body: Body::Plain(is_sampled),
    prepare: None,
};

/// Returns whether a condition implements TABLESAMPLE. The recheck of a concurrently updated row skips this condition,
/// so the row stays in the sample even if its key has changed.
pub(crate) fn is_sampling(condition: &Scalar) -> bool {
    matches!(condition, Scalar::Call { function, .. } if function.is(&BERNOULLI))
}

/// Reads the argument with the table's secret. Without a secret, samples would reveal keys that the role may not read.
pub(super) fn secret_of(argument: &Datum) -> Result<KeySecret> {
    match argument {
        Datum::Bytea(bytes) if let Ok(bytes) = bytes[..].try_into() => Ok(KeySecret(bytes)),
        _ => Err(SqlError::internal("TABLESAMPLE has no secret")),
    }
}

fn is_sampled(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let [Datum::Bytea(locator), percent, seed, secret] = args else {
        return Err(SqlError::internal("invalid TABLESAMPLE arguments"));
    };
    let share = sample_share(percent)?;
    let seed = seed.as_f64().ok_or_else(null_sample_seed)?.to_bits();
    let (key, _) = alluvium_types::functions::split_locator(locator)?;
    Ok(Datum::Bool(is_in_sample(secret_of(secret)?.hash(&[&seed.to_be_bytes(), key]), share)))
}

/// Makes the scan of a table read a sample. The scan may be below the table's policies.
fn sample_blocks(rel: &mut Rel, sample: &Sample<Scalar>) {
    match rel {
        Rel::Scan(scan) => scan.sample = Some(Box::new(sample.clone())),
        other => other.for_each_input_mut(&mut |input| sample_blocks(input, sample)),
    }
}

impl Binder<'_> {
    /// The sampled rows of a table.
    pub(crate) fn sampled(
        &mut self,
        mut rel: Rel,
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
        let is_system = self.written_schema(method)?.is_none_or(|schema| schema == "pg_catalog");
        let is_by_share = is_system && ["system", BERNOULLI.name].contains(&method.name.as_str());
        let is_by_count = method.name == tsm_system_rows::METHOD && self.overloads(method).has_builtins();
        if !is_by_share && !is_by_count {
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
        if !is_by_share {
            if sample.seed.is_some() {
                let message = format!("tablesample method {} does not support REPEATABLE", method.dotted());
                return Err(self.place(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message), method.pos));
            }
            return self.sampled_rows(rel, scan, size);
        }
        let percent = self.coerce(size, DataType::FLOAT4, Context::Assignment)?;
        let seed = match &sample.seed {
            Some(seed) => {
                let seed = self.expr(seed, &scope)?;
                if matches!(&seed, Scalar::Literal { value, .. } if value.is_null()) {
                    return Err(null_sample_seed());
                }
                self.coerce(seed, DataType::FLOAT8, Context::Assignment)?
            }
            None => Scalar::Call {
                function: FunctionRef::builtin(&SAMPLE_SEED),
                args: vec![Scalar::Literal { value: Datum::Int8(scan.key() as i64), data_type: DataType::INT8 }],
                data_type: DataType::FLOAT8,
            },
        };
        if method.name != BERNOULLI.name {
            sample_blocks(&mut rel, &Sample { percent, seed });
            return Ok(rel);
        }
        let args = vec![self.columns.scalar(scan.key()), percent, seed, scan.sample_secret()];
        Ok(rel.filtered(vec![Scalar::Call {
            function: FunctionRef::builtin(&BERNOULLI),
            args,
            data_type: DataType::BOOL,
        }]))
    }
}
