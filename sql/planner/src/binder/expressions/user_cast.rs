//! User-defined casts. They take precedence over the conversions that are implied, such as those through text.

use alluvium_base::error::Result;
use alluvium_catalog::{Cast, CastMethod, Catalog};
use alluvium_types::cast::CastContext as Context;
use alluvium_types::{DataType, Datum};

use super::coerce::relabel;
use crate::binder::Binder;
use crate::binder::calls::routine_call::scalar_function;
use crate::logical::scalar::Scalar;

impl<'c> Binder<'c> {
    /// The catalog that has the casts, unless it has none.
    fn cast_catalog(&self) -> Option<&'c Catalog> {
        Some(self.stored_catalog()).filter(|catalog| catalog.has_casts())
    }

    /// The user-defined cast between two types that is allowed in a context.
    pub(crate) fn user_cast(&self, from: DataType, to: DataType, context: Context) -> Option<&'c Cast> {
        self.cast_catalog()?.cast_between(from, to).map(|cast| &**cast).filter(|cast| cast.context <= context)
    }

    /// The pairs of types between which user-defined casts are implicit.
    pub(crate) fn implicit_casts(&self) -> Vec<(DataType, DataType)> {
        let casts = self.cast_catalog().into_iter().flat_map(|catalog| catalog.casts());
        casts.filter(|cast| cast.context == Context::Implicit).map(|cast| (cast.source, cast.target)).collect()
    }

    /// Converts a value by a user-defined cast. The result has no modifier.
    pub(crate) fn apply_cast(&mut self, cast: &Cast, value: Scalar, to: DataType, context: Context) -> Result<Scalar> {
        self.record_cast(cast.oid);
        let CastMethod::Function(oid) = cast.method else {
            let text = Scalar::Cast { expr: Box::new(value), to: DataType::TEXT, explicit: true };
            return Ok(Scalar::Cast { expr: Box::new(text), to: cast.target, explicit: true });
        };
        let modifier = Scalar::Literal { value: Datum::Int4(to.modifier), data_type: DataType::INT4 };
        let mut args = vec![value, modifier, Scalar::bool(context == Context::Explicit)];
        let types: Vec<DataType> = args.iter().map(Scalar::data_type).collect();
        let function = scalar_function(self.stored_catalog(), oid, &types)?;
        args.truncate(function.args().len());
        let data_type = function.signature().result;
        let call = Scalar::Call { function, args, data_type };
        Ok(if data_type == cast.target { call } else { relabel(call, cast.target) })
    }
}
