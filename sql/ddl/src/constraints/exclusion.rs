//! EXCLUDE constraints and keys WITHOUT OVERLAPS, from syntax to the descriptor of their index.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Deferral, Index, IndexMethod, OperatorClass, Table};
use alluvium_syntax::ast::{Exclusion, Expr, Ident, IndexElement, OperatorName};
use alluvium_types::functions::Overloads;

use super::constraint::NewKey;
use crate::indexes::index::column_names;
use crate::tables::options::{self, OptionTarget};
use crate::transaction::DdlTransaction;

impl DdlTransaction<'_> {
    /// Adds the constraint's index, with a new tree, to the descriptor of a table.
    pub fn attach_exclusion(
        &mut self,
        table: &mut Table,
        name: Option<String>,
        written: &Exclusion,
        deferral: Deferral,
    ) -> Result<()> {
        let method = self.index_method(written.method.as_ref())?;
        let refused = match method {
            IndexMethod::Gin | IndexMethod::Brin | IndexMethod::Hnsw | IndexMethod::Ivfflat | IndexMethod::Bloom => {
                Some("exclusion constraints")
            }
            IndexMethod::Hash | IndexMethod::SpGist if written.elements.len() > 1 => Some("multicolumn indexes"),
            _ => None,
        };
        if let Some(feature) = refused {
            let message = format!("access method \"{}\" does not support {feature}", method.name());
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        options::require_default_tablespace(written.index.tablespace.as_ref())?;
        let options = options::checked(OptionTarget::Index(method), options::written(&written.index.options))?;
        let mut index =
            Index { table: table.oid, constraint: true, valid: true, method, options, deferral, ..Index::default() };
        for (element, OperatorName(operator)) in &written.elements {
            self.require_named_schema(operator)?;
            self.add_index_column(table, element, &mut index)?;
            let operands = [index.data_type(table, &index.columns[index.columns.len() - 1]); 2];
            let path = self.context.search_path;
            let schema = self.catalog.written_schema(operator)?;
            if self.catalog.operator_with_operands(schema, &operator.name, &operands, path).is_some() {
                return Err(SqlError::unsupported("a user-defined operator in an exclusion constraint"));
            }
            index.exclusion.push(operator.name.clone());
        }
        self.check_exclusion_operators(table, &index)?;
        index.include = written
            .index
            .include
            .iter()
            .map(|name| crate::indexes::index::position(table, name))
            .collect::<Result<_>>()?;
        self.finish_index(table, written.predicate.as_ref(), &mut index)?;
        let names = column_names(table, &index);
        index.name = self.index_name(table, name, &names, "excl")?;
        self.push_exclusion_index(table, index)
    }

    /// Adds the index of a WITHOUT OVERLAPS key, with a new B+tree. `named` supplies the index's name, kind and INCLUDE
    /// columns.
    pub(crate) fn attach_temporal_key(&mut self, table: &mut Table, named: Index, key: NewKey) -> Result<()> {
        let NewKey { columns, deferral, nulls_not_distinct, options, .. } = key;
        let [_, .., period] = &columns[..] else {
            let message = "constraint using WITHOUT OVERLAPS needs at least two columns";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        };
        let of = table.columns[crate::tables::alter_table::position(table, period)?].data_type;
        if of.array || of.base.range_subtype().is_none() && !of.base.is_custom_range() {
            let message = format!("column \"{period}\" in WITHOUT OVERLAPS is not a range or multirange type");
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        if nulls_not_distinct {
            return Err(SqlError::unsupported("NULLS NOT DISTINCT in a key WITHOUT OVERLAPS"));
        }
        let method = IndexMethod::Gist;
        let without_overlaps = true;
        let mut index = Index {
            table: table.oid,
            constraint: true,
            valid: true,
            method,
            options,
            deferral,
            without_overlaps,
            ..named
        };
        for name in &columns {
            let element = IndexElement {
                expr: Expr::column(Ident::new(name)),
                collation: None,
                class: None,
                class_options: Vec::new(),
                descending: None,
                nulls_first: None,
            };
            self.add_index_column(table, &element, &mut index)?;
            index.exclusion.push(if name == period { "&&" } else { "=" }.to_owned());
        }
        self.check_exclusion_operators(table, &index)?;
        self.finish_index(table, None, &mut index)?;
        self.push_exclusion_index(table, index)
    }

    fn push_exclusion_index(&mut self, table: &mut Table, mut index: Index) -> Result<()> {
        (index.oid, index.constraint_oid) = (self.allocate_oid_in(table.oid)?, self.allocate_oid_in(table.oid)?);
        index.tree = self.create_tree_in(table.oid)?.0.0;
        table.indexes.push(Arc::new(index));
        Ok(())
    }

    /// 42809 unless each operator of a constraint is commutative and belongs to the operator class of its column.
    pub fn check_exclusion_operators(&self, table: &Table, index: &Index) -> Result<()> {
        let eval = self.context.eval;
        for (at, symbol) in index.exclusion.iter().enumerate() {
            let data_type = index.data_type(table, &index.columns[at]);
            Overloads::builtin(symbol).naming(eval).operator(Some(data_type), data_type)?;
            let class = OperatorClass::of_column(index, table, at);
            if class.map_or(symbol == "=", |class| class.exclusion_operators().contains(&symbol.as_str())) {
                continue;
            }
            let (problem, detail) = match symbol.as_str() {
                "=" | "<>" | "&&" | "-|-" | "%" | "~=" => {
                    let own = || format!("{}_ops", data_type.builtin_internal_name());
                    let family = class.map_or_else(own, |class| class.name.clone());
                    let detail =
                        "The exclusion operator must be related to the index operator class for the constraint.";
                    (format!("is not a member of operator family \"{family}\""), detail)
                }
                _ => (
                    "is not commutative".to_owned(),
                    "Only commutative operators can be used in exclusion constraints.",
                ),
            };
            let message = format!("operator {symbol}({0},{0}) {problem}", data_type.name(eval));
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).with_detail(detail));
        }
        Ok(())
    }
}
