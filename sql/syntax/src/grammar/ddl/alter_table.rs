//! ALTER TABLE, INDEX, VIEW, MATERIALIZED VIEW, SEQUENCE and FOREIGN TABLE.

use alluvium_base::error::{Result, SqlState};

use crate::ast::{
    AlterTable, ColumnAction, Ddl, Ident, MoveAll, ObjectKind, RelationRef, SequenceOptionKind, TableAction,
    TriggerSelection,
};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Parses the rest of the statement after `ALTER kind`.
    pub(super) fn alter_relation(&mut self, kind: ObjectKind) -> Result<Ddl> {
        if matches!(kind, ObjectKind::Table | ObjectKind::Index | ObjectKind::MaterializedView) && self.eat(Kw::All) {
            return self.move_all(kind).map(Ddl::MoveAll);
        }
        let if_exists = self.eat_if_exists();
        let relation = match kind {
            ObjectKind::Table | ObjectKind::ForeignTable => self.relation_ref()?,
            _ => RelationRef { name: self.qualified_name()?, only: false },
        };
        let actions = match self.sole_table_action(kind)? {
            Some(action) => vec![action],
            None => self.list(Self::table_action)?,
        };
        Ok(Ddl::AlterTable(AlterTable { kind, if_exists, relation, actions }))
    }

    fn move_all(&mut self, kind: ObjectKind) -> Result<MoveAll> {
        self.expect([Kw::In, Kw::Tablespace])?;
        let from = self.ident()?;
        let owners = self.after([Kw::Owned, Kw::By], Self::role_list)?.unwrap_or_default();
        self.expect([Kw::Set, Kw::Tablespace])?;
        Ok(MoveAll { kind, from, owners, to: self.ident()?, nowait: self.eat(Kw::Nowait) })
    }

    /// Parses `from TO to`.
    pub(super) fn old_and_new_name(&mut self) -> Result<(Ident, Ident)> {
        let from = self.ident()?;
        self.expect(Kw::To)?;
        Ok((from, self.ident()?))
    }

    /// Parses an action that cannot be combined with others.
    fn sole_table_action(&mut self, kind: ObjectKind) -> Result<Option<TableAction>> {
        use ObjectKind::{Index, MaterializedView, Sequence, Table};
        Ok(Some(if self.eat(Kw::Rename) {
            if matches!(kind, Index | Sequence) || self.at(Kw::To) {
                self.expect(Kw::To)?;
                TableAction::Rename(self.ident()?)
            } else if kind == Table && self.eat(Kw::Constraint) {
                self.old_and_new_name().map(|(from, to)| TableAction::RenameConstraint { from, to })?
            } else {
                self.eat(Kw::Column);
                self.old_and_new_name().map(|(from, to)| TableAction::RenameColumn { from, to })?
            }
        } else if kind != Index && self.eat([Kw::Set, Kw::Schema]) {
            TableAction::SetSchema(self.ident()?)
        } else if matches!(kind, Table | Index) && self.eat([Kw::Attach, Kw::Partition]) {
            let name = self.qualified_name()?;
            TableAction::AttachPartition {
                name,
                bound: if kind == Table { Some(self.partition_bound()?) } else { None },
            }
        } else if kind == Table && self.eat([Kw::Detach, Kw::Partition]) {
            TableAction::DetachPartition { name: self.qualified_name()?, mode: self.eat_phrase() }
        } else if matches!(kind, Index | MaterializedView)
            && let Some((extension, remove)) = self.depends_on_extension()?
        {
            TableAction::Depends { extension, remove }
        } else if kind == Sequence && !self.at_table_action() {
            TableAction::Sequence(self.some_sequence_options()?)
        } else {
            return Ok(None);
        }))
    }

    /// Returns whether the next tokens begin a table action that cannot be mistaken for a sequence option.
    fn at_table_action(&self) -> bool {
        matches!(self.keyword(), Some(Kw::Set | Kw::Reset | Kw::Owner | Kw::Add | Kw::Drop | Kw::Alter))
    }

    fn table_action(&mut self) -> Result<TableAction> {
        if let Some(switch) = self.eat_phrase() {
            return Ok(TableAction::Switch(switch));
        }
        if let Some(mode) = self.eat_phrase() {
            if self.eat(Kw::Rule) {
                return Ok(TableAction::Rule { mode, name: self.ident()? });
            }
            self.expect(Kw::Trigger)?;
            let which = match self.eat_one_of(&[(Kw::All, true), (Kw::User, false)]) {
                Some(true) => TriggerSelection::All,
                Some(false) => TriggerSelection::User,
                None => TriggerSelection::Named(self.ident()?),
            };
            return Ok(TableAction::Triggers { mode, which });
        }
        let Some(verb) = self.keyword() else { return self.unexpected() };
        let rest: fn(&mut Self) -> Result<TableAction> = match verb {
            Kw::Add => Self::add_action,
            Kw::Drop => Self::drop_action,
            Kw::Alter => Self::alter_action,
            Kw::Set => Self::set_action,
            Kw::Reset => |parser| Ok(TableAction::Options { options: parser.definitions()?, reset: true }),
            Kw::Validate => |parser| parser.ident_after([Kw::Constraint]).map(TableAction::ValidateConstraint),
            Kw::Cluster => |parser| parser.ident_after([Kw::On]).map(TableAction::ClusterOn),
            Kw::Replica => {
                |parser| parser.ident_after([Kw::Identity, Kw::Using, Kw::Index]).map(TableAction::ReplicaIndex)
            }
            Kw::Options => |parser| parser.foreign_options().map(TableAction::ForeignOptions),
            Kw::Of => |parser| parser.any_name().map(TableAction::OfType),
            Kw::Inherit => |parser| Ok(TableAction::Inherit { parent: parser.qualified_name()?, remove: false }),
            Kw::No => |parser| {
                parser.expect(Kw::Inherit)?;
                Ok(TableAction::Inherit { parent: parser.qualified_name()?, remove: true })
            },
            Kw::Owner => |parser| {
                parser.expect(Kw::To)?;
                parser.role_spec().map(TableAction::Owner)
            },
            _ => return self.unexpected(),
        };
        self.advance();
        rest(self)
    }

    /// Parses the name after keywords that must come next.
    pub(super) fn ident_after<const N: usize>(&mut self, keywords: [Kw; N]) -> Result<Ident> {
        self.expect(keywords)?;
        self.ident()
    }

    fn add_action(&mut self) -> Result<TableAction> {
        if self.at_table_constraint() {
            return self.table_constraint(false).map(TableAction::AddConstraint);
        }
        self.eat(Kw::Column);
        Ok(TableAction::AddColumn { if_not_exists: self.eat_if_not_exists()?, column: self.column_definition()? })
    }

    fn drop_action(&mut self) -> Result<TableAction> {
        let is_constraint = self.eat_one_of(&[(Kw::Constraint, true), (Kw::Column, false)]).unwrap_or(false);
        let if_exists = self.eat_if_exists();
        let name = self.ident()?;
        let cascade = self.drop_behavior();
        Ok(match is_constraint {
            true => TableAction::DropConstraint { if_exists, name, cascade },
            false => TableAction::DropColumn { if_exists, name, cascade },
        })
    }

    fn set_action(&mut self) -> Result<TableAction> {
        if self.eat(Kw::Tablespace) {
            self.ident().map(TableAction::SetTablespace)
        } else if self.eat([Kw::Access, Kw::Method]) {
            Ok(TableAction::SetAccessMethod(if self.eat(Kw::Default) { None } else { Some(self.ident()?) }))
        } else {
            Ok(TableAction::Options { options: self.definitions()?, reset: false })
        }
    }

    fn alter_action(&mut self) -> Result<TableAction> {
        if self.eat(Kw::Constraint) {
            let name = self.ident()?;
            if self.eat(Kw::Inherit) {
                return Ok(TableAction::InheritConstraint(name));
            }
            let pos = self.pos();
            let attributes = self.constraint_attributes()?;
            if attributes.not_valid {
                let message = "constraints cannot be altered to be NOT VALID";
                return Err(self.error(pos, SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            return Ok(TableAction::AlterConstraint { name, attributes });
        }
        self.eat(Kw::Column);
        if !self.at(Tk::Integer) {
            return Ok(TableAction::AlterColumn { name: self.ident()?, action: self.column_action()? });
        }
        let pos = self.pos();
        let number = self.unsigned_integer()?;
        self.expect([Kw::Set, Kw::Statistics])?;
        if !(1..=32767).contains(&number) {
            let message = "column number must be in range from 1 to 32767";
            return Err(self.error(pos, SqlState::INVALID_PARAMETER_VALUE, message));
        }
        Ok(TableAction::ExpressionStatistics { number, target: self.statistics_target()? })
    }

    pub(super) fn statistics_target(&mut self) -> Result<Option<i32>> {
        if self.eat(Kw::Default) { Ok(None) } else { self.signed_integer().map(Some) }
    }

    fn column_action(&mut self) -> Result<ColumnAction> {
        Ok(if self.eat(Kw::Type) || self.eat([Kw::Set, Kw::Data, Kw::Type]) {
            ColumnAction::SetType {
                data_type: self.type_name()?,
                collation: self.after(Kw::Collate, Self::collation_name)?,
                using: self.after(Kw::Using, Self::expr)?,
            }
        } else if self.eat([Kw::Set, Kw::Default]) {
            ColumnAction::SetDefault(Some(self.expr()?))
        } else if self.eat([Kw::Set, Kw::Not]) {
            self.expect(Kw::Null).map(|()| ColumnAction::SetNotNull(true))?
        } else if self.eat([Kw::Set, Kw::Expression]) {
            self.expect(Kw::As)?;
            ColumnAction::SetExpression(self.parenthesized(Self::expr)?)
        } else if self.eat([Kw::Set, Kw::Statistics]) {
            ColumnAction::SetStatistics(self.statistics_target()?)
        } else if self.eat([Kw::Set, Kw::Storage]) {
            ColumnAction::SetStorage(self.ident_or_default()?)
        } else if self.eat([Kw::Set, Kw::Compression]) {
            ColumnAction::SetCompression(self.ident_or_default()?)
        } else if self.at((Kw::Set, Tk::LParen)) || self.at(Kw::Reset) {
            let reset = self.advance().kind == Tk::Keyword(Kw::Reset);
            ColumnAction::Options { options: self.definitions()?, reset }
        } else if self.eat(Kw::Options) {
            ColumnAction::ForeignOptions(self.foreign_options()?)
        } else if self.eat(Kw::Add) {
            self.expect(Kw::Generated)?;
            ColumnAction::AddIdentity { always: self.generated_when()?, options: self.as_identity()? }
        } else if self.eat(Kw::Drop) {
            self.column_drop_action()?
        } else {
            self.identity_changes()?
        })
    }

    fn column_drop_action(&mut self) -> Result<ColumnAction> {
        Ok(if self.eat(Kw::Default) {
            ColumnAction::SetDefault(None)
        } else if self.eat(Kw::Expression) {
            ColumnAction::DropExpression { if_exists: self.eat_if_exists() }
        } else if self.eat(Kw::Identity) {
            ColumnAction::DropIdentity { if_exists: self.eat_if_exists() }
        } else {
            self.expect([Kw::Not, Kw::Null]).map(|()| ColumnAction::SetNotNull(false))?
        })
    }

    fn identity_changes(&mut self) -> Result<ColumnAction> {
        let mut always = None;
        let mut options = Vec::new();
        loop {
            let start = self.pos();
            if self.eat([Kw::Set, Kw::Generated]) {
                self.only_once(&mut always, start, Self::generated_when)?;
            } else {
                let is_set = !self.at(Kw::Restart);
                if is_set {
                    self.expect(Kw::Set)?;
                }
                let Some(option) = self.sequence_option()? else { return self.unexpected() };
                let refused = match option.kind {
                    SequenceOptionKind::As(_) => Some("as"),
                    SequenceOptionKind::OwnedBy(_) => Some("owned_by"),
                    SequenceOptionKind::Restart(_) if is_set => Some("restart"),
                    _ => None,
                };
                if let Some(name) = refused {
                    return Err(self.syntax_error(option.pos, format!("sequence option \"{name}\" not supported here")));
                }
                options.push(option);
            }
            if !self.at(Kw::Set) && !self.at(Kw::Restart) {
                return Ok(ColumnAction::SetIdentity { always, options });
            }
        }
    }
}
