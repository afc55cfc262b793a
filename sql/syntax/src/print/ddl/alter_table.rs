//! ALTER of relations.

use crate::ast::{AlterTable, ColumnAction, MoveAll, SequenceOptionKind, TableAction, TriggerSelection};
use crate::print::{Print, Printer};

impl Printer {
    pub(super) fn statistics_target(&mut self, target: Option<i32>) -> &mut Self {
        match target {
            Some(target) => self.text("SET STATISTICS ").number(target),
            None => self.text("SET STATISTICS DEFAULT"),
        }
    }
}

impl Print for AlterTable {
    fn print(&self, out: &mut Printer) {
        out.text("ALTER ").text(self.kind.sql()).text(" ").if_exists(self.if_exists);
        out.node(&self.relation).text(" ").list(&self.actions);
    }
}

impl Print for TableAction {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Rename(name) => out.text("RENAME TO ").node(name),
            Self::RenameColumn { from, to } => out.text("RENAME COLUMN ").node(from).text(" TO ").node(to),
            Self::RenameConstraint { from, to } => out.text("RENAME CONSTRAINT ").node(from).text(" TO ").node(to),
            Self::SetSchema(name) => out.text("SET SCHEMA ").node(name),
            Self::Depends { extension, remove } => out.depends_on(extension, *remove),
            Self::AttachPartition { name, bound } => out.text("ATTACH PARTITION ").node(name).optional(" ", bound),
            Self::DetachPartition { name, mode } => out
                .text("DETACH PARTITION ")
                .node(name)
                .text_if(mode.is_some(), " ")
                .text(mode.map_or("", |mode| mode.sql())),
            Self::Sequence(options) => out.separated(" ", options, |out, option| option.print(out)),
            Self::AddColumn { if_not_exists, column } => {
                out.text("ADD COLUMN ").if_not_exists(*if_not_exists).node(column)
            }
            Self::DropColumn { if_exists, name, cascade } => {
                out.text("DROP COLUMN ").if_exists(*if_exists).node(name).cascade(*cascade)
            }
            Self::AlterColumn { name, action } => out.text("ALTER COLUMN ").node(name).text(" ").node(action),
            Self::ExpressionStatistics { number, target } => {
                out.text("ALTER COLUMN ").number(number).text(" ").statistics_target(*target)
            }
            Self::AddConstraint(constraint) => out.text("ADD ").node(constraint),
            Self::AlterConstraint { name, attributes } => {
                out.text("ALTER CONSTRAINT ").node(name).constraint_attributes(attributes)
            }
            Self::InheritConstraint(name) => out.text("ALTER CONSTRAINT ").node(name).text(" INHERIT"),
            Self::ValidateConstraint(name) => out.text("VALIDATE CONSTRAINT ").node(name),
            Self::DropConstraint { if_exists, name, cascade } => {
                out.text("DROP CONSTRAINT ").if_exists(*if_exists).node(name).cascade(*cascade)
            }
            Self::Owner(role) => out.text("OWNER TO ").node(role),
            Self::Options { options, reset } => out.either(*reset, "RESET ", "SET ").parenthesized(options),
            Self::ForeignOptions(options) => out.text("OPTIONS ").parenthesized(options),
            Self::SetTablespace(name) => out.text("SET TABLESPACE ").node(name),
            Self::SetAccessMethod(name) => {
                out.text("SET ACCESS METHOD ").optional("", name).text_if(name.is_none(), "DEFAULT")
            }
            Self::ClusterOn(index) => out.text("CLUSTER ON ").node(index),
            Self::Triggers { mode, which } => match which {
                TriggerSelection::Named(name) => out.text(mode.sql()).text(" TRIGGER ").node(name),
                TriggerSelection::All => out.text(mode.sql()).text(" TRIGGER ALL"),
                TriggerSelection::User => out.text(mode.sql()).text(" TRIGGER USER"),
            },
            Self::Rule { mode, name } => out.text(mode.sql()).text(" RULE ").node(name),
            Self::Inherit { parent, remove } => out.either(*remove, "NO INHERIT ", "INHERIT ").node(parent),
            Self::OfType(name) => out.text("OF ").node(name),
            Self::ReplicaIndex(index) => out.text("REPLICA IDENTITY USING INDEX ").node(index),
            Self::Switch(switch) => out.text(switch.sql()),
        };
    }
}

impl Print for ColumnAction {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::SetDefault(Some(value)) => out.text("SET DEFAULT ").node(value),
            Self::SetDefault(None) => out.text("DROP DEFAULT"),
            Self::SetNotNull(set) => out.either(*set, "SET NOT NULL", "DROP NOT NULL"),
            Self::SetType { data_type, collation, using } => {
                out.text("TYPE ").node(data_type).optional(" COLLATE ", collation).optional(" USING ", using)
            }
            Self::SetExpression(expr) => out.text("SET EXPRESSION AS (").node(expr).text(")"),
            Self::DropExpression { if_exists } => out.text("DROP EXPRESSION").text_if(*if_exists, " IF EXISTS"),
            Self::AddIdentity { always, options } => out.text("ADD ").identity_clause(*always, options),
            Self::SetIdentity { always, options } => {
                if let Some(always) = always {
                    out.text("SET ").generated_when(*always).text_if(!options.is_empty(), " ");
                }
                out.separated(" ", options, |out, option| {
                    out.text_if(!matches!(option.kind, SequenceOptionKind::Restart(_)), "SET ").node(option);
                })
            }
            Self::DropIdentity { if_exists } => out.text("DROP IDENTITY").text_if(*if_exists, " IF EXISTS"),
            Self::SetStatistics(target) => out.statistics_target(*target),
            Self::SetStorage(name) => out.text("SET STORAGE ").node(name),
            Self::SetCompression(name) => out.text("SET COMPRESSION ").node(name),
            Self::Options { options, reset } => out.either(*reset, "RESET ", "SET ").parenthesized(options),
            Self::ForeignOptions(options) => out.text("OPTIONS ").parenthesized(options),
        };
    }
}

impl Print for MoveAll {
    fn print(&self, out: &mut Printer) {
        out.text("ALTER ").text(self.kind.sql()).text(" ALL IN TABLESPACE ").node(&self.from);
        out.clause(" OWNED BY ", &self.owners).text(" SET TABLESPACE ").node(&self.to).text_if(self.nowait, " NOWAIT");
    }
}
