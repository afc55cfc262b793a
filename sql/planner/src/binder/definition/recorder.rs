//! [`Recorder`]: the binder's notes on the nodes of a definition. Each `record_` method does nothing in an ordinary statement.
//!
//! While it records, every entry of FROM has column ids of its own. A resolved reference can therefore be turned back into
//! syntax, whether it went through USING, the alias of a join or a list of column aliases.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::stored::{Dependency, UniqueNames, identity, own_entries};
use alluvium_catalog::{FIRST_USER_OID, Oid, Privilege, Relation};
use alluvium_syntax::ast::{
    self, ColumnRef, Expr, ExprKind, FromItem, Ident, Identity, Pos, QualifiedName, Select, SpecialForm, Window,
};
use alluvium_syntax::{Visitor, Walk};
use alluvium_types::{DataType, Datum, DomainScope, SqlString};
use hashbrown::{HashMap, HashSet};

use super::{Definer, entry_number, number};
use crate::binder::Binder;
use crate::binder::names::{Found, Item, ItemColumns, Namespace, Scope};
use crate::binder::queries::output_names::{self, output_name};
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};

/// Identifies a FROM entry in a definition.
#[derive(Clone, Copy, Debug)]
pub struct EntryId {
    pub(super) number: usize,
    /// The table or view whose columns the entry has.
    pub relation: Option<Oid>,
}

/// An entry of FROM.
#[derive(Default)]
pub(super) struct Entry {
    /// The entry's alias in the stored tree.
    pub alias: Ident,
    /// The relation that the entry reads, in stored form.
    pub source: Option<QualifiedName>,
    /// Whether the entry's columns belong to a table or view, and therefore have identities.
    pub has_identities: bool,
    /// Unique names for the entry's columns that have no identities.
    pub columns: Vec<Ident>,
    /// Whether a column is read whose written name is not unique.
    pub needs_column_list: bool,
}

impl Entry {
    pub fn called(alias: Ident) -> Self {
        Self { alias, ..Self::default() }
    }
}

/// The FROM item and the column reference that a column id comes from.
struct Origin {
    entry: usize,
    reference: Expr,
    is_renamed: bool,
}

/// The meaning of `*`.
pub(super) enum Star {
    /// Names and references of columns.
    Columns(Vec<(String, Expr)>),
    /// Names and stored names of the fields of a row.
    Fields(Vec<(String, Ident)>),
}

/// The information that the binder records about the nodes of a definition. The maps are keyed by node number.
pub struct Recorder {
    pub(super) definer: Definer,
    pub(super) entries: HashMap<usize, Entry>,
    origins: HashMap<ColumnId, Origin>,
    /// The column names, by position, of the table that the definition belongs to.
    own_columns: Vec<String>,
    /// The expression to store in place of each column reference, by node number.
    pub(super) columns: HashMap<usize, Expr>,
    /// The zero-based output column that each name in ORDER BY, GROUP BY and DISTINCT ON refers to.
    pub(super) positions: HashMap<usize, usize>,
    pub(super) stars: HashMap<usize, Star>,
    pub(super) fields: HashMap<usize, Ident>,
    /// The constraints that clauses ON CONFLICT name, in stored form.
    pub(super) constraints: HashMap<usize, Ident>,
    /// For expressions that were bound in another notation, the original form and the form that was bound.
    pub(super) notations: HashMap<usize, (ExprKind, ExprKind)>,
    /// The equalities of USING and NATURAL.
    pub(super) joins: HashMap<usize, Vec<(Ident, Expr)>>,
    /// The USING or NATURAL equalities of the join that is being bound.
    pub(super) equalities: Vec<(Ident, Expr)>,
    /// The relation whose columns the function that is being bound returns.
    populated: Option<Oid>,
    /// String constants by the address of their text, which the copies of a scalar share. The text is held so that the address
    /// stays unique.
    strings: HashMap<usize, (usize, SqlString)>,
    /// The types that string constants were read as, with their values.
    pub(super) constants: HashMap<usize, Vec<(DataType, Datum)>>,
    /// The types of expressions.
    pub(super) types: HashMap<usize, DataType>,
    /// The types that operands are implicitly cast to.
    pub(super) casts: HashMap<usize, DataType>,
    /// The alias of a join whose whole row is read. Binding ends there, and is repeated with a subquery in the join's place.
    pub(super) joined_row: Option<String>,
    pub(super) operators: super::implied_operators::ImpliedOperators,
    pub(super) implied: Vec<Dependency>,
    pub(super) rows: super::row_values::RowValues,
    /// The user-defined function or operator that each name means; `None` for a built-in one.
    pub(super) routines: std::cell::RefCell<HashMap<usize, Option<Oid>>>,
    /// The extensions of built-in operators and aggregates.
    pub(super) extensions: std::cell::RefCell<HashMap<usize, &'static str>>,
}

/// A visitor that chooses the aliases under which FROM items are stored in the catalog. It handles outer query levels
/// first.
#[derive(Default)]
struct Aliases(UniqueNames, HashMap<usize, Entry>);

impl Visitor for Aliases {
    fn dml(&mut self, statement: &ast::Dml) -> Result<()> {
        let Some((ast::WriteTarget { relation, alias, .. }, sources)) = statement.target_and_sources() else {
            return Ok(());
        };
        let alias = self.0.take(alias.as_ref().map_or(&relation.name.name, |alias| &alias.name));
        self.1.extend(number(relation.name.pos).map(|number| (number, Entry::called(Ident::new(alias)))));
        if let Some(returning) = statement.returning() {
            returning.old.iter().chain(&returning.new).for_each(|row| _ = self.0.take(&row.name));
        }
        if let ast::Dml::Insert(insert) = statement
            && let Some(number) = insert.on_conflict.as_ref().and_then(|clause| number(clause.pos))
        {
            self.0.take("excluded");
            self.1.insert(number, Entry::called(Ident::new("excluded")));
        }
        let select = Select { from: sources.to_vec(), ..Select::default() };
        self.name_entries(&ast::Query::new(ast::QueryBody::Select(Box::new(select)), Pos::NONE));
        Ok(())
    }

    fn after_query(&mut self, _: &ast::Query) -> Result<()> {
        self.0.leave();
        Ok(())
    }

    fn query(&mut self, query: &ast::Query) -> Result<()> {
        self.0.enter();
        self.name_entries(query);
        Ok(())
    }
}

impl Aliases {
    fn name_entries(&mut self, query: &ast::Query) {
        for item in own_entries(query) {
            let Some(number) = entry_number(item) else { continue };
            let alias = match (item, written_name(item)) {
                (FromItem::Relation { alias: None, .. }, _) => identity::entry(number),
                (FromItem::Subquery { alias: None, .. }, _) => Ident::new(self.0.take("unnamed_subquery")),
                (_, name) => Ident::new(self.0.take(&name)),
            };
            self.1.insert(number, Entry::called(alias));
        }
    }
}

/// The name by which the written query refers to an entry of FROM.
pub(super) fn written_name(item: &FromItem) -> String {
    match item {
        FromItem::Relation { alias: Some(alias), .. } | FromItem::Subquery { alias: Some(alias), .. } => {
            alias.name.name.clone()
        }
        FromItem::Relation { relation, .. } => relation.name.name.clone(),
        FromItem::Functions(item) => match (&item.alias, item.functions.first()) {
            (Some(alias), _) => alias.name.name.clone(),
            (None, call) => call.map(|(call, _)| output_name(call)).unwrap_or_default(),
        },
        _ => String::new(),
    }
}

fn reference(parts: Vec<Ident>, star: bool) -> Expr {
    ExprKind::Column(ColumnRef { parts, star }).into()
}

/// 0A000 for what the stored form cannot express.
pub(super) fn unstorable(what: &str) -> SqlError {
    SqlError::unsupported(format!("{what} in a stored definition"))
}

impl Recorder {
    pub(super) fn new(definer: Definer, tree: &dyn Walk) -> Result<Self> {
        let mut aliases = Aliases::default();
        tree.walk(&mut aliases)?;
        Ok(Self {
            definer,
            entries: aliases.1,
            origins: HashMap::new(),
            own_columns: Vec::new(),
            columns: HashMap::new(),
            positions: HashMap::new(),
            stars: HashMap::new(),
            fields: HashMap::new(),
            constraints: HashMap::new(),
            notations: HashMap::new(),
            joins: HashMap::new(),
            equalities: Vec::new(),
            populated: None,
            strings: HashMap::new(),
            constants: HashMap::new(),
            types: HashMap::new(),
            casts: HashMap::new(),
            joined_row: None,
            operators: Default::default(),
            implied: Vec::new(),
            rows: Default::default(),
            routines: Default::default(),
            extensions: Default::default(),
        })
    }

    /// The role that creates the definition.
    pub(in crate::binder) fn role(&self) -> Oid {
        self.definer.role
    }

    /// Returns the syntax for a column of FROM, or for the column that USING merges from two columns.
    fn syntax_of(&mut self, scalar: &Scalar) -> Option<Expr> {
        Some(match scalar {
            Scalar::Column { id, .. } => {
                let origin = self.origins.get(id)?;
                self.entries.get_mut(&origin.entry)?.needs_column_list |= origin.is_renamed;
                origin.reference.clone()
            }
            Scalar::Parameter { index, .. } => ExprKind::Parameter((*index + 1).try_into().ok()?).into(),
            Scalar::Cast { expr, to, .. } => {
                let to = Box::new(identity::type_name(*to));
                ExprKind::Cast { operand: Box::new(self.syntax_of(expr)?), to }.into()
            }
            Scalar::Coalesce { args, .. } => {
                let args = args.iter().map(|arg| self.syntax_of(arg)).collect::<Option<_>>()?;
                ExprKind::Special { form: SpecialForm::Coalesce, args }.into()
            }
            _ => return None,
        })
    }

    pub(super) fn column(&mut self, scalar: &Scalar) -> Result<Expr> {
        self.syntax_of(scalar).ok_or_else(|| unstorable("this column of a join"))
    }

    /// The syntax of the whole row of an entry.
    fn whole_row(&mut self, item: Option<&Item>) -> Result<Expr> {
        let Some(item) = item.filter(|item| item.entry.is_none()) else {
            return Ok(reference(vec![self.alias_of(item)?], true));
        };
        if !item.is_using_alias {
            self.joined_row = Some(item.alias.clone());
            return Err(unstorable("a whole-row reference to this join"));
        }
        // A stored join has ON in place of USING, and so no such alias. A subquery makes a row of the same fields.
        let mut fields = Vec::new();
        item.for_each_column(&mut |name, scalar| fields.push((Ident::new(name), scalar)));
        let mut targets = Vec::new();
        for (name, field) in fields {
            targets.push(ast::Target { expr: self.column(&field)?, alias: Some(name) });
        }
        let query = |select| Box::new(ast::Query::new(ast::QueryBody::Select(Box::new(select)), Pos::NONE));
        let name = Ident::new(&item.alias);
        let whole = ExprKind::Special { form: SpecialForm::Coalesce, args: vec![reference(vec![name.clone()], true)] };
        let alias = Some(ast::Alias { name, columns: Vec::new() });
        let columns = query(Select { targets, ..Select::default() });
        let from = vec![FromItem::Subquery { lateral: false, query: columns, alias, pos: Pos::NONE }];
        let targets = vec![ast::Target { expr: whole.into(), alias: None }];
        Ok(ExprKind::Subquery(query(Select { targets, from, ..Select::default() })).into())
    }

    fn alias_of(&self, item: Option<&Item>) -> Result<Ident> {
        let entry = item.and_then(|item| self.entries.get(&item.entry?.number));
        entry.map(|entry| entry.alias.clone()).ok_or_else(|| SqlError::internal("an entry of FROM has no alias"))
    }
}

impl Binder<'_> {
    /// Notes the row that an expression outside a query reads. Column *i* has the id *i*.
    pub(in crate::binder) fn record_own_row(&mut self, item: &mut Item, columns: &[(String, DataType)]) {
        let Some(recorder) = &mut self.recorder else { return };
        let is_table = !item.alias.is_empty();
        item.entry = Some(EntryId { number: 0, relation: is_table.then_some(identity::OWN_TABLE) });
        recorder.entries.insert(0, Entry::called(identity::entry(0)));
        for (id, (name, _)) in columns.iter().enumerate() {
            let stored = if is_table { identity::column(identity::OWN_TABLE, id) } else { Ident::new(name) };
            recorder.origins.insert(id, Origin { entry: 0, reference: Expr::column(stored), is_renamed: false });
            recorder.own_columns.push(name.clone());
        }
    }

    /// Notes the row of the table or view that a data change writes, or its row `excluded`.
    pub(in crate::binder) fn record_target(&mut self, pos: Pos, oid: Oid, item: &mut Item) -> Result<()> {
        let (Some(recorder), Some(number)) = (&mut self.recorder, number(pos)) else { return Ok(()) };
        let attributes = self.context.catalog.attributes(oid);
        let attributes = attributes.ok_or_else(|| SqlError::internal("the target of a data change has no columns"))?;
        if let ItemColumns::Listed(columns) = &mut item.columns {
            // A view's columns can be computed, or repeat one of the table.
            let own = columns.iter().map(|(name, scalar)| {
                let id = self.columns.add(scalar.data_type(), name);
                self.columns.describe_row(id, scalar);
                (name.clone(), self.columns.scalar(id))
            });
            *columns = own.collect();
        }
        let entry = recorder.entries.entry(number).or_default();
        entry.source = Some(identity::object(oid));
        entry.has_identities = true;
        let mut positions = attributes.into_iter().map(|(at, ..)| at);
        item.for_each_column(&mut |_, scalar| {
            if let (Some(at), Scalar::Column { id, .. }) = (positions.next(), scalar) {
                let reference = reference(vec![entry.alias.clone(), identity::column(oid, at)], false);
                recorder.origins.insert(id, Origin { entry: number, reference, is_renamed: false });
            }
        });
        item.entry = Some(EntryId { number, relation: Some(oid) });
        Ok(())
    }

    /// Notes an entry of FROM other than a join, and gives it column ids of its own.
    pub(in crate::binder) fn record_entry(
        &mut self,
        written: &FromItem,
        rel: Rel,
        names: &mut Namespace,
    ) -> Result<Rel> {
        let (Some(recorder), Some(number), [item]) =
            (&mut self.recorder, entry_number(written), names.items.as_mut_slice())
        else {
            return Ok(rel);
        };
        let catalog = &self.context.catalog;
        let entry = recorder.entries.entry(number).or_default();
        let mut object = recorder.populated.take();
        if let FromItem::Relation { relation: ast::RelationRef { name, .. }, .. } = written
            && !matches!(rel, Rel::Cte { .. })
        {
            let found = catalog.written_relation(name, self.context.search_path)?;
            if name.is_qualified() {
                catalog.require_schema_privilege(recorder.definer.role, found.schema(), Privilege::Usage)?;
            }
            entry.source = Some(match &found {
                Relation::System(view) => QualifiedName::new(Some(view.schema), view.name),
                other => identity::object(other.oid()),
            });
            object = Some(found.oid());
        }
        let identities: Option<(Oid, Vec<usize>)> = object
            .filter(|oid| *oid >= FIRST_USER_OID)
            .and_then(|oid| Some((oid, catalog.attributes(oid)?.into_iter().map(|(at, ..)| at).collect())));
        entry.has_identities = identities.is_some();
        item.entry = Some(EntryId { number, relation: identities.as_ref().map(|(oid, _)| *oid) });

        let mut columns = Vec::new();
        item.for_each_column(&mut |name, scalar| columns.push((name.to_owned(), scalar)));
        let mut unique = UniqueNames::default();
        let mut copies = Vec::new();
        let mut seen = HashSet::new();
        let repeated: HashSet<String> =
            columns.iter().map(|(name, _)| name.clone()).filter(|name| !seen.insert(name.clone())).collect();
        entry.columns.clear();
        let is_scan = entry.source.is_some() && object.is_some_and(|oid| catalog.table(oid).is_some());
        for (at, (name, scalar)) in columns.iter_mut().enumerate() {
            let id = match &*scalar {
                Scalar::Column { id, .. } if is_scan => *id,
                _ => {
                    let id = self.columns.add(scalar.data_type(), name);
                    self.columns.describe_row(id, scalar);
                    copies.push((id, std::mem::replace(scalar, self.columns.scalar(id))));
                    id
                }
            };
            let (stored, is_renamed) = match &identities {
                Some((oid, positions)) => (identity::column(*oid, positions[at]), false),
                None => {
                    let stored = Ident::new(unique.take(name));
                    entry.columns.push(stored.clone());
                    let is_renamed = stored.name != *name || repeated.contains(name.as_str());
                    (stored, is_renamed)
                }
            };
            let reference = reference(vec![entry.alias.clone(), stored], false);
            recorder.origins.insert(id, Origin { entry: number, reference, is_renamed });
        }
        if !copies.is_empty() {
            item.columns = ItemColumns::Listed(Arc::from(columns));
        }
        Ok(rel.mapped(copies))
    }

    /// Notes that the function in FROM that is being bound returns the columns of a relation or a composite type.
    pub(in crate::binder) fn record_populated(&mut self, relation: Option<Oid>) {
        if let Some(recorder) = &mut self.recorder {
            recorder.populated = relation;
        }
    }

    /// Notes that the fields of a row type are columns of an entry that has others too. They must keep their types.
    pub(in crate::binder) fn record_fields_as_columns(&mut self, data_type: DataType) {
        let object = DataType::composite(data_type.base_oid()).defining_object().filter(|oid| *oid >= FIRST_USER_OID);
        if let (Some(recorder), Some(oid)) = (&mut self.recorder, object) {
            let attributes = self.context.catalog.attributes(oid).unwrap_or_default();
            recorder.implied.extend(attributes.into_iter().map(|(at, ..)| Dependency::Column(oid, at)));
        }
    }

    /// Notes that a user-defined cast is applied.
    pub(in crate::binder) fn record_cast(&mut self, oid: Oid) {
        if let Some(recorder) = &mut self.recorder {
            recorder.implied.push(Dependency::Cast(oid));
        }
    }

    /// Notes the user-defined function that the name at `pos` means.
    pub(in crate::binder) fn record_routine(&self, pos: Pos, oid: Oid) {
        if let Some(recorder) = &self.recorder {
            recorder.routines.borrow_mut().extend(number(pos).map(|number| (number, Some(oid))));
        }
    }

    /// Notes that an operator or an aggregate belongs to an extension.
    pub(in crate::binder) fn record_extension(&self, pos: Pos, extension: &'static str) {
        if let Some(recorder) = &self.recorder {
            recorder.extensions.borrow_mut().extend(number(pos).map(|number| (number, extension)));
        }
    }

    /// Records that a function call was resolved as a field selection, or the reverse.
    pub(in crate::binder) fn record_notation(&mut self, written: &Expr, bound: ExprKind) {
        if let Some(recorder) = &mut self.recorder {
            recorder.notations.extend(number(written.pos).map(|number| (number, (written.kind.clone(), bound))));
        }
    }

    /// Notes that the condition of a join has been bound.
    pub(in crate::binder) fn record_join(&mut self, join: &FromItem) {
        if let Some(recorder) = &mut self.recorder
            && let Some(number) = entry_number(join)
        {
            recorder.joins.insert(number, std::mem::take(&mut recorder.equalities));
        }
    }

    /// Notes the meaning of a reference to a column, a system column or a whole row.
    pub(in crate::binder) fn record_column(
        &mut self,
        pos: Pos,
        written: &ColumnRef,
        scalar: &Scalar,
        scope: &Scope<'_>,
    ) -> Result<()> {
        let (Some(recorder), Some(number)) = (&mut self.recorder, number(pos)) else { return Ok(()) };
        let entry = |parts: &[Ident]| crate::binder::expressions::row::starred_item(parts, scope).ok();
        let stored = match (recorder.syntax_of(scalar), written.parts.as_slice()) {
            (Some(stored), _) => stored,
            (None, parts) if written.star => recorder.whole_row(entry(parts))?,
            (None, parts @ [name]) if matches!(scope.unqualified(&name.name)?, Some(Found::Row(_))) => {
                recorder.whole_row(entry(parts))?
            }
            (None, [parts @ .., name]) if matches!(name.name.as_str(), "tableoid" | "ctid" | "xmin") => {
                let first = || scope.item_with_system_column(&name.name);
                reference(vec![recorder.alias_of(entry(parts).or_else(first))?, Ident::new(&name.name)], false)
            }
            (None, _) => recorder.column(scalar)?,
        };
        recorder.columns.insert(number, stored);
        Ok(())
    }

    /// Notes that a name in ORDER BY, GROUP BY or DISTINCT ON means an output.
    pub(in crate::binder) fn record_output(&mut self, expr: &Expr, position: usize) {
        if let Some(recorder) = &mut self.recorder
            && expr.as_name().is_some()
        {
            recorder.positions.extend(number(expr.pos).map(|number| (number, position)));
        }
    }

    /// Notes the columns of `*` or `relation.*`.
    pub(in crate::binder) fn record_star(&mut self, pos: Pos, items: &[output_names::Item]) -> Result<()> {
        let (Some(recorder), Some(number)) = (&mut self.recorder, number(pos)) else { return Ok(()) };
        let columns = items.iter().map(|item| Ok((item.name.clone(), recorder.column(&item.scalar)?)));
        let columns = columns.collect::<Result<_>>()?;
        recorder.stars.insert(number, Star::Columns(columns));
        Ok(())
    }

    /// Notes the fields of `(row).*`, or with `only` the one of `(row).field`.
    pub(in crate::binder) fn record_fields(&mut self, pos: Pos, row: &Scalar, only: Option<&str>) {
        let Some(row_type) = self.recorder.is_some().then(|| self.row_type(row)).flatten() else { return };
        let (Some(recorder), Some(number)) = (&mut self.recorder, number(pos)) else { return };
        let catalog = &self.context.catalog;
        // The position among the row's fields, which omit dropped columns, gives that in the relation.
        let stored = |at: usize, name: &str| {
            let position = match row_type.relation {
                Some(identity::OWN_TABLE) => recorder.own_columns.iter().position(|own| own == name),
                Some(oid) if oid >= FIRST_USER_OID => catalog.attributes(oid).and_then(|all| Some(all.get(at)?.0)),
                _ => None,
            };
            row_type.relation.zip(position).map_or_else(|| Ident::new(name), |(oid, at)| identity::column(oid, at))
        };
        let mut fields: Vec<(String, Ident)> = Vec::new();
        let mut seen = HashSet::new();
        for (at, (name, _)) in
            row_type.columns.iter().enumerate().filter(|(_, (name, _))| only.is_none_or(|only| only == name))
        {
            // A name selects the first field that has it.
            let field = if seen.insert(name) { stored(at, name) } else { Ident::of(Identity::Field(at)) };
            fields.push((name.clone(), field));
        }
        match only {
            Some(_) => recorder.fields.extend(fields.into_iter().next().map(|(_, stored)| (number, stored))),
            None => _ = recorder.stars.insert(number, Star::Fields(fields)),
        }
    }

    /// Binds the keys of a WINDOW clause, which are otherwise bound only where a call uses them.
    pub(in crate::binder) fn record_windows(&mut self, windows: &[(Ident, Window)], scope: &Scope<'_>) -> Result<()> {
        if self.recorder.is_none() {
            return Ok(());
        }
        for (_, window) in windows {
            for key in window.partition_by.iter().chain(window.order_by.iter().map(|key| &key.expr)) {
                self.expr(key, scope)?;
            }
        }
        Ok(())
    }

    /// Notes that a column may be read above GROUP BY because of its table's primary key.
    pub(in crate::binder) fn record_key_of(&mut self, column: ColumnId) {
        if let Some(recorder) = &mut self.recorder
            && let Some((table, _)) = self.columns.infos[column].origin
        {
            recorder.implied.push(Dependency::PrimaryKey(self.columns.tables[table].0.oid));
        }
    }

    /// Records the bound form of a string constant whose type has not been resolved yet.
    pub(in crate::binder) fn record_string(&mut self, pos: Pos, scalar: &Scalar) {
        if let (Some(recorder), Some(number), Scalar::Literal { value: Datum::Text(text), .. }) =
            (&mut self.recorder, number(pos), scalar)
        {
            recorder
                .strings
                .insert(text.address().expect("the binder shares string constants"), (number, text.clone()));
        }
    }

    /// Reads a string constant of a definition, and notes its type and value. `None` for any other string.
    pub(in crate::binder) fn record_constant(&mut self, text: &str, data_type: DataType) -> Result<Option<Datum>> {
        let Some(recorder) = &mut self.recorder else { return Ok(None) };
        let Some(&(number, _)) = recorder.strings.get(&text.as_ptr().addr()) else { return Ok(None) };
        let catalog = &self.context.catalog;
        let name = text.trim();
        let is_name = data_type == DataType::REGCLASS && name.parse::<Oid>().is_err();
        let value = match is_name.then(|| catalog.relation_by_text(name, self.context.search_path)).flatten() {
            Some(relation) => {
                catalog.require_usage_of_name(recorder.definer.role, name)?;
                Datum::Oid(relation.oid())
            }
            None => self.written_strings.read(text, data_type, &self.context.eval)?,
        };
        recorder.constants.entry(number).or_default().push((data_type.bare(), value.clone()));
        Ok(Some(value))
    }

    /// Gives the type `to` to a string constant that was just read, if `to` is an array of a domain. The elements are
    /// checked immediately. Returns false for any other string or type.
    pub(in crate::binder) fn record_checked_elements(
        &mut self,
        text: &str,
        value: &Datum,
        to: DataType,
    ) -> Result<bool> {
        let Some(recorder) = self.recorder.as_mut().filter(|_| to.scope == DomainScope::Elements) else {
            return Ok(false);
        };
        let number = recorder.strings.get(&text.as_ptr().addr()).map(|(number, _)| number);
        let Some(reading) = number.and_then(|number| recorder.constants.get_mut(number)?.last_mut()) else {
            return Ok(false);
        };
        self.written_strings.check(text, value, to, &self.context.eval)?;
        *reading = (to, value.clone());
        Ok(true)
    }
}
