//! UPDATE of a [`WritableColumn`](alluvium_ddl::WritableColumn) of a system catalog. A query finds the rows and their new values, and DDL then changes the objects.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Relation, denied};
use alluvium_syntax::ast::{
    Alias, Dml, Expr, ExprKind, FromItem, Ident, ParsedStatement, Pos, QualifiedName, Query, QueryBody, Select, Target,
    TypeName,
};
use alluvium_types::Row;

use super::Runner;
use crate::plans::kinds::CatalogUpdate;
use crate::plans::nested_statement::Parameters;

impl CatalogUpdate<'_> {
    /// Returns the query for the keys of the rows to update, and for their new values.
    fn query(&self) -> Dml {
        let qualifiers = vec!["pg_catalog".to_owned()];
        let name = self.target.data_type.to_owned();
        let data_type = TypeName::new(QualifiedName::at(qualifiers, name, Pos::NONE));
        let value =
            Expr::new(ExprKind::Cast { operand: Box::new(self.value.clone()), to: Box::new(data_type) }, Pos::NONE);
        let keys = self.target.keys.iter().map(|name| Expr::column(Ident::new(*name)));
        let alias = self.statement.target.alias.clone().map(|name| Alias { name, columns: Vec::new() });
        let select = Select {
            targets: keys.chain([value]).map(|expr| Target { expr, alias: None }).collect(),
            from: vec![FromItem::Relation { relation: self.statement.target.relation.clone(), alias, sample: None }],
            filter: self.statement.filter.clone(),
            ..Select::default()
        };
        Dml::Query(Box::new(Query::new(QueryBody::Select(Box::new(select)), Pos::NONE)))
    }
}

impl Runner {
    /// Runs an UPDATE of a system catalog, and returns the number of its rows. Fails with 42501 unless the role is a
    /// superuser.
    pub(crate) fn update_catalog(
        &self,
        update: CatalogUpdate<'_>,
        parsed: &ParsedStatement,
        parameters: Parameters<'_>,
    ) -> Result<u64> {
        let describe = || ("UPDATE".to_owned(), parsed.ast.to_string());
        self.context.audit_statement(describe, || self.run_catalog_update(update, parsed, parameters))
    }

    fn run_catalog_update(
        &self,
        update: CatalogUpdate<'_>,
        parsed: &ParsedStatement,
        parameters: Parameters<'_>,
    ) -> Result<u64> {
        let catalog = self.context.catalog()?;
        let name = &update.statement.target.relation.name;
        if !matches!(catalog.relation_by_text(&name.dotted(), &self.context.search_path()), Some(Relation::System(_))) {
            return Err(SqlError::unsupported(format!("this UPDATE of a table that hides {}", name.name)));
        }
        if self.transaction.options().read_only {
            let message = "cannot execute UPDATE in a read-only transaction";
            return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
        }
        if !catalog.is_superuser(self.context.role()) {
            return Err(denied("table", &name.name));
        }
        let plan = self.locked_plan(&self.prepare_with(parsed.part(update.query()), parameters)?, parameters.values)?;
        let mut source = self.start(&plan, parameters.values.clone(), self.context.eval_context())?;
        let mut row = Row::new();
        let mut rows = Vec::new();
        while source.next(&mut row)? {
            rows.push(std::mem::take(&mut row));
        }
        drop(source);
        self.with_ddl(|context| alluvium_ddl::update_catalog(update.target, &rows, context))?;
        Ok(rows.len() as u64)
    }
}
