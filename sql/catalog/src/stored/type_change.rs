//! [`TypeChange`]: the update of definitions that spell out values of a type whose attributes have changed.
//!
//! A new attribute is NULL in each value, and a dropped one is left out, as in the values that tables store. Where the type of an
//! attribute changes, the field of a constant is converted through its text. The field of a `ROW(…)` is converted by a built-in
//! cast. No change adds the code of a role to a definition, be it a cast or the check of a domain.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_syntax::VisitorMut;
use alluvium_syntax::ast::{Annotation, Expr, ExprKind, FromItem, Ident, Literal, TypedValue};
use alluvium_types::cast::{CastContext, can_cast, is_immutable};
use alluvium_types::functions::EvalContext;
use alluvium_types::{BaseType, DataType, Datum, Parts, text};

use super::{Definition, Dependency, UniqueNames, annotations, constant, identity};
use crate::persistence::object::Object;
use crate::{Catalog, CustomType, CustomTypeKind, Function, KeySource, Oid, SqlBody, Table, View};

/// A change to the attributes of one composite type or relation, which is applied to the stored definitions that
/// contain its values.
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

    /// Returns the dependencies that mark the stored definitions which may contain values of the row type `object`.
    pub fn dependencies(object: Oid) -> [Dependency; 2] {
        [Dependency::Values(object), Dependency::Attributes(object)]
    }

    /// Returns a copy of the table, view, routine or type with this OID, in which the stored definitions are updated.
    /// Returns `None` if the object no longer exists.
    pub fn updated(&mut self, dependent: Oid) -> Result<Option<Object>> {
        let Some(mut row) = self.now.row_with_definitions(dependent) else { return Ok(None) };
        for definition in definitions(&mut row) {
            if Self::dependencies(self.object).iter().any(|on| definition.dependencies.contains(on)) {
                let mut tree = definition.tree.decode()?;
                tree.root().walk_mut(self)?;
                // An attribute of a new type makes the constants contain values of further types.
                *definition = Definition::bound(&tree, std::mem::take(&mut definition.dependencies), &self.now)?;
            }
        }
        Ok(Some(row))
    }

    /// Turns a list with an item for each old attribute into one for the new attributes.
    fn rearrange<T>(&self, items: &mut Vec<T>, mut added: impl FnMut(&str, DataType) -> T) {
        let positions = self.then.attributes(self.object).into_iter().flatten().map(|(at, ..)| at);
        let mut old: BTreeMap<usize, T> = positions.zip(items.drain(..)).collect();
        let attributes = self.now.attributes(self.object).into_iter().flatten();
        items.extend(attributes.map(|(at, name, of)| old.remove(&at).unwrap_or_else(|| added(name, of))));
    }

    /// Prepares the fields of a `ROW(…)` for the new types of their attributes. Fails with 0A000 unless each field has
    /// an immutable, built-in implicit cast to its new type. The cast must be immutable because the enclosing
    /// expression may have to be.
    fn retype_fields(&self, fields: &mut [Expr]) -> Result<()> {
        let new_attributes = self.now.attributes(self.object).unwrap_or_default();
        for (field, (at, name, old)) in fields.iter_mut().zip(self.then.attributes(self.object).unwrap_or_default()) {
            let Some(&(.., new)) = new_attributes.iter().find(|(own, ..)| *own == at) else { continue };
            if old.declared_oid() == new.declared_oid() {
                continue;
            }
            let is_built_in = old.custom == 0 && new.custom == 0;
            if !is_built_in || !can_cast(old, new, CastContext::Implicit) || !is_immutable(old, new) {
                let what = format!("this change of the type of \"{name}\" while a definition has it in ROW(...)");
                return Err(
                    SqlError::unsupported(what).with_hint("Drop the definition, and create it again afterwards.")
                );
            }
            // The field's own type may have a cast to the old type only.
            let operand = Box::new(annotations::take(field));
            *field = ExprKind::Cast { operand, to: Box::new(identity::type_name(old)) }.into();
        }
        Ok(())
    }

    /// Brings a constant up to date, if it is a row or an array of rows.
    fn update_constant(&self, stored: &mut TypedValue) -> Result<()> {
        let (value, data_type) = constant::load(stored, &self.then)?;
        if data_type.base == BaseType::Record {
            let updated = constant::store(&self.value(&value, data_type)?, data_type, &self.now)?;
            *stored = updated.expect("a row has a stored form");
        }
        Ok(())
    }

    /// Converts a value so that all rows in it have the current attributes of their types.
    fn value(&self, old: &Datum, data_type: DataType) -> Result<Datum> {
        alluvium_base::supervision::descend()?;
        let record = match old {
            Datum::Record(record) => record,
            Datum::Array(array) if data_type.base == BaseType::Record => {
                let elements = Parts::collect(array.elements.iter().map(|item| self.value(item, array.element)))?;
                return elements.into_array(array.element, array.dimensions.clone());
            }
            other => return Ok(other.clone()),
        };
        let row_type = self.now.row_type(data_type);
        let row_type =
            row_type.ok_or_else(|| SqlError::internal("a constant is a row of a type that does not exist"))?;
        let object = row_type.relation.expect("a named row type has an OID");
        let old_fields = self.then.attributes(object).into_iter().flatten().zip(&record.values);
        let old_fields: BTreeMap<_, _> = old_fields.map(|((at, _, of), field)| (at, (of, field))).collect();
        let field = |(at, _, to): (usize, &str, DataType)| match old_fields.get(&at) {
            None | Some((_, Datum::Null)) => Ok(Datum::Null),
            Some((from, field)) if *from == to => self.value(field, to),
            Some((from, field)) => self.converted(field, *from, to),
        };
        Parts::collect(self.now.attributes(object).into_iter().flatten().map(field))?.into_record(&row_type)
    }

    /// Converts a field to the new type of its attribute. Fails with 0A000 if that type is a domain, because its checks
    /// cannot run here.
    fn converted(&self, field: &Datum, from: DataType, to: DataType) -> Result<Datum> {
        if to.has_domain() {
            return Err(SqlError::unsupported(
                "changing an attribute to a domain while a definition has a value of it",
            ));
        }
        let context = |catalog: &Arc<Catalog>| EvalContext::detached_with(Some(Arc::clone(catalog) as _));
        let written = text::to_string(field, from, &context(&self.then))?;
        text::parse(&written, to, &context(&self.now))
            .map_err(|error| error.add_context("while converting a constant of a stored definition"))
    }
}

impl VisitorMut for TypeChange {
    fn from_item(&mut self, item: &mut FromItem) -> Result<()> {
        if let FromItem::Functions(item) = item
            && let ([(call, _)], Some(alias)) = (item.functions.as_mut_slice(), &mut item.alias)
            && annotations::row_of(call, self.object).is_some()
        {
            let mut names = UniqueNames::default();
            alias.columns.iter().for_each(|column| _ = names.take(&column.name));
            let ordinality = alias.columns.pop();
            self.rearrange(&mut alias.columns, |name, _| Ident::new(names.take(name)));
            alias.columns.extend(ordinality);
        }
        Ok(())
    }

    fn after_expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let Some(Expr { kind: ExprKind::Row { fields, explicit }, .. }) = annotations::row_of(expr, self.object) {
            self.retype_fields(fields)?;
            // The name of any other type would be a dependency.
            self.rearrange(fields, |_, of| match crate::dependents::of_type(of) {
                None => annotations::implicit_cast(Literal::Null.into(), of.bare()),
                Some(_) if of.has_domain() => {
                    Expr::from(Literal::Null).annotated(Annotation::AddedAttribute(of.declared_oid()))
                }
                Some(_) => Literal::Null.into(),
            });
            *explicit |= fields.len() < 2;
        } else if let ExprKind::Literal(Literal::Value(stored)) = &mut expr.kind {
            self.update_constant(stored)?;
        }
        Ok(())
    }
}

impl Catalog {
    /// Returns a copy of the table, view, routine or type with this OID.
    fn row_with_definitions(&self, oid: Oid) -> Option<Object> {
        (self.table(oid).map(|table| Object::Table(Table::clone(table))))
            .or_else(|| self.view(oid).map(|view| Object::View(View::clone(view))))
            .or_else(|| self.function(oid).map(|function| Object::Function(Function::clone(function))))
            .or_else(|| self.custom_type(oid).map(|custom| Object::Type(CustomType::clone(custom))))
    }
}

/// Returns the stored queries and expressions of a catalog object, from which its dependency edges are derived.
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
