//! User-defined casts. They take precedence over the conversions that are implied, such as those through text.

use alluvium_base::error::Result;
use alluvium_catalog::{Cast, CastMethod};
use alluvium_types::cast::{CastContext as Context, can_cast};
use alluvium_types::functions::{Routine, RoutineBody};
use alluvium_types::{DataType, Datum};

use super::coerce::relabel;
use crate::binder::Binder;
use crate::binder::calls::routine_call::{reference, scalar_function};
use crate::logical::scalar::Scalar;

impl<'c> Binder<'c> {
    /// The user-defined cast between two types that is allowed in a context.
    pub(crate) fn user_cast(&self, from: DataType, to: DataType, context: Context) -> Option<&'c Cast> {
        let catalog = Some(self.stored_catalog()).filter(|catalog| catalog.has_casts())?;
        let cast: &Cast = catalog.cast_between(from, to)?;
        (cast.context <= context && self.sees_cast(cast)).then_some(cast)
    }

    /// The pairs of types between which user-defined casts are implicit.
    pub(crate) fn implicit_casts(&self) -> Vec<(DataType, DataType)> {
        let catalog = Some(self.stored_catalog()).filter(|catalog| catalog.has_casts());
        let casts = catalog.into_iter().flat_map(|catalog| catalog.casts()).filter(|cast| self.sees_cast(cast));
        casts.filter(|cast| cast.context == Context::Implicit).map(|cast| (cast.source, cast.target)).collect()
    }

    /// The type that the branches of a UNION, a CASE or the like agree on. 42804 if they are of different categories.
    pub(crate) fn common_type_of(&self, types: &[DataType], construct: &str) -> Result<DataType> {
        let common = alluvium_types::functions::common_type(types, construct, &self.context.eval)?;
        let is_implicit =
            |from, to| can_cast(from, to, Context::Implicit) || self.user_cast(from, to, Context::Implicit).is_some();
        Ok(types.iter().fold(common, |chosen, other| {
            let widens = self.user_cast(chosen, *other, Context::Implicit).is_some() && !is_implicit(*other, chosen);
            if widens && !chosen.is_preferred() { other.bare() } else { chosen }
        }))
    }

    /// The user-defined cast of the elements of two array types that is allowed in a context.
    pub(crate) fn element_cast(&self, from: DataType, to: DataType, context: Context) -> Option<&'c Cast> {
        let from = from.element().filter(|_| from.array)?;
        let to = to.element().filter(|_| to.array)?;
        self.user_cast(from, to, context).filter(|_| !from.array && !to.array)
    }

    /// Converts an array by the cast of its elements.
    pub(crate) fn apply_element_cast(
        &mut self,
        cast: &Cast,
        array: Scalar,
        to: DataType,
        context: Context,
    ) -> Result<Scalar> {
        let from = array.data_type();
        let target = cast.target.to_array();
        let mut converted =
            self.apply_cast(cast, Scalar::Parameter { index: 0, data_type: cast.source }, to, context)?;
        while let Scalar::Cast { expr, .. } = converted {
            converted = *expr;
        }
        let Scalar::Call { function, mut args, .. } = converted else {
            let text = Scalar::Cast { expr: Box::new(array), to: DataType::TEXT.to_array(), explicit: true };
            return Ok(Scalar::Cast { expr: Box::new(text), to: target, explicit: true });
        };
        args[0] = array;
        let types: Vec<DataType> = [from].into_iter().chain(function.args().iter().skip(1).copied()).collect();
        let routine = Routine {
            oid: function.oid().unwrap_or_default(),
            name: function.name().to_owned(),
            operator: None,
            args: types.clone(),
            parameters: types,
            result: target,
            row_type: None,
            strict: true,
            volatility: function.volatility(),
            leakproof: false,
            cost: function.cost(),
            collation: None,
            body: RoutineBody::EachElement(function),
        };
        Ok(Scalar::Call { function: reference(routine)?, args, data_type: target })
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
        self.note_call(&function);
        args.truncate(function.args().len());
        let data_type = function.signature().result;
        let call = Scalar::Call { function, args, data_type };
        Ok(if data_type == cast.target { call } else { relabel(call, cast.target) })
    }
}
