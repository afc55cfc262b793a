//! [`TypeChange`]: the update of definitions that spell out values of a type whose attributes or labels have changed.
//!
//! A new attribute is NULL in each value, and a dropped one is left out, as in the values that tables store.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_syntax::ast::{Expr, ExprKind, FromItem, Ident, Literal};
use alluvium_syntax::{Print, VisitorMut, Walk};
use alluvium_types::codec::{decode_shaped, encode_shaped};
use alluvium_types::functions::EvalContext;
use alluvium_types::{BaseType, DataType, text};

use super::{Definition, Dependency, UniqueNames, identity, markers};
use crate::persistence::object::Object;
use crate::{Catalog, CustomType, CustomTypeKind, Function, KeySource, Oid, SqlBody, Table, View};

/// A change of one composite type, relation or enum.
pub struct TypeChange {
    object: Oid,
    /// The current catalog with the object's old definition.
    then: Arc<Catalog>,
    now: Arc<Catalog>,
}

impl TypeChange {
    /// The change of an object between two catalogs. Other differences between them do not count.
    pub fn new(object: Oid, old: &Catalog, now: &Arc<Catalog>) -> Self {
        let mut then = Catalog::clone(now);
        old.row_with_definitions(object).into_iter().for_each(|row| then.insert(row));
        Self { object, then: Arc::new(then), now: Arc::clone(now) }
    }

    /// The dependencies of the definitions that may spell out values of an object.
    pub fn dependencies(object: Oid) -> [Dependency; 2] {
        [Dependency::Values(object), Dependency::Attributes(object)]
    }

    /// The table, view, routine or type of an OID with updated definitions; `None` if it no longer exists.
    pub fn updated(&mut self, dependent: Oid) -> Result<Option<Object>> {
        let Some(mut row) = self.now.row_with_definitions(dependent) else { return Ok(None) };
        for definition in definitions(&mut row) {
            if Self::dependencies(self.object).iter().any(|on| definition.dependencies.contains(on)) {
                // No expression outside a query has a subquery, so none reads as a statement.
                definition.text = match alluvium_syntax::parse_dml(&definition.text) {
                    Ok(statement) => self.text_of(statement),
                    Err(_) => self.text_of(alluvium_syntax::parse_expression(&definition.text)?),
                }?;
            }
        }
        Ok(Some(row))
    }

    fn text_of(&mut self, mut tree: impl Walk + Print) -> Result<String> {
        tree.walk_mut(self)?;
        Ok(tree.to_sql())
    }

    /// Turns a list with an item for each old attribute into one for the new attributes.
    fn rearrange<T>(&self, items: &mut Vec<T>, mut added: impl FnMut(&str, DataType) -> T) {
        let positions = self.then.attributes(self.object).into_iter().flatten().map(|(at, ..)| at);
        let mut old: std::collections::BTreeMap<usize, T> = positions.zip(items.drain(..)).collect();
        let attributes = self.now.attributes(self.object).into_iter().flatten();
        items.extend(attributes.map(|(at, name, of)| old.remove(&at).unwrap_or_else(|| added(name, of))));
    }

    /// The new text of a constant.
    fn constant(&self, written: &str, data_type: DataType) -> Result<String> {
        let context = |catalog: &Arc<Catalog>| EvalContext::detached_with(Some(Arc::clone(catalog) as _));
        let (value, mut bytes) = (text::parse(written, data_type, &context(&self.then))?, Vec::new());
        encode_shaped(&value, self.then.shape(data_type)?.as_ref(), &mut bytes);
        let value = decode_shaped(data_type, self.now.shape(data_type)?.as_ref(), &bytes)?;
        text::to_string(&value, data_type, &context(&self.now))
    }
}

impl VisitorMut for TypeChange {
    fn from_item(&mut self, item: &mut FromItem) -> Result<()> {
        if let FromItem::Functions(item) = item
            && let ([(call, _)], Some(alias)) = (item.functions.as_mut_slice(), &mut item.alias)
            && markers::row_of(call, self.object).is_some()
        {
            let mut names = UniqueNames::default();
            alias.columns.iter().for_each(|column| _ = names.take(&column.name));
            let ordinality = alias.columns.pop();
            self.rearrange(&mut alias.columns, |name, _| Ident::new(names.take(name.trim_start_matches('#'))));
            alias.columns.extend(ordinality);
        }
        Ok(())
    }

    fn after_expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let Some(Expr { kind: ExprKind::Row { fields, explicit }, .. }) = markers::row_of(expr, self.object) {
            // The name of any other type would be a dependency.
            self.rearrange(fields, |_, of| match crate::dependents::of_type(of) {
                None => markers::implicit_cast(Literal::Null.into(), of.bare()),
                Some(_) => Literal::Null.into(),
            });
            *explicit |= fields.len() < 2;
        } else if let ExprKind::Cast { operand, to } = &mut expr.kind
            && let ExprKind::Literal(Literal::String(written)) = &mut operand.kind
            && identity::type_of(&to.name).is_some()
            && let Some(data_type) = self.then.type_of_syntax(to, &[])
            && (data_type.base == BaseType::Record || data_type.base.is_custom_range())
            && self.then.objects_in([data_type]).contains(&self.object)
        {
            *written = self.constant(written, data_type)?;
        }
        Ok(())
    }
}

impl Catalog {
    /// A copy of the table, view, routine or type of an OID.
    fn row_with_definitions(&self, oid: Oid) -> Option<Object> {
        (self.table(oid).map(|table| Object::Table(Table::clone(table))))
            .or_else(|| self.view(oid).map(|view| Object::View(View::clone(view))))
            .or_else(|| self.function(oid).map(|function| Object::Function(Function::clone(function))))
            .or_else(|| self.custom_type(oid).map(|custom| Object::Type(CustomType::clone(custom))))
    }
}

/// The definitions of a row: those whose dependencies are its edges.
fn definitions(row: &mut Object) -> Vec<&mut Definition> {
    let mut found = Vec::new();
    match row {
        Object::Table(table) => {
            found.extend(table.columns.iter_mut().flat_map(|own| own.default.iter_mut().chain(&mut own.generated)));
            found.extend(table.checks.iter_mut().map(|check| &mut check.expression));
            found.extend(table.triggers.iter_mut().flat_map(|trigger| &mut trigger.condition));
            let policies = table.row_security.policies.iter_mut();
            found.extend(policies.flat_map(|policy| policy.using.iter_mut().chain(&mut policy.check)));
            found.extend(table.statistics_objects.iter_mut().flat_map(|object| &mut object.expressions));
            found.extend(table.materialized.iter_mut().map(|view| &mut view.query));
            for index in table.indexes.iter_mut().map(Arc::make_mut) {
                found.extend(index.expressions.iter_mut().map(|key| &mut key.definition).chain(&mut index.predicate));
            }
            for part in table.inheritance.key.iter_mut().flat_map(|key| &mut key.parts) {
                if let KeySource::Expression(definition) = &mut part.source {
                    found.push(definition);
                }
            }
        }
        Object::View(view) => {
            found.push(&mut view.query);
            found.extend(view.defaults.iter_mut().map(|(_, default)| default));
            found.extend(view.triggers.iter_mut().flat_map(|trigger| &mut trigger.condition));
        }
        Object::Function(function) => {
            found.extend(function.parameters.iter_mut().flat_map(|parameter| &mut parameter.default));
            match &mut function.body {
                Some(SqlBody::Return(query)) => found.push(query),
                Some(SqlBody::Atomic(statements)) => found.extend(statements),
                None => {}
            }
        }
        Object::Type(CustomType { kind: CustomTypeKind::Domain(domain), .. }) => {
            found.extend(domain.default.iter_mut().chain(domain.checks.iter_mut().map(|check| &mut check.expression)));
        }
        _ => {}
    }
    found
}
