//! Constraints of tables, columns and domains, and the keys of indexes.

use alluvium_base::error::{Result, SqlState};

use crate::ast::{
    Constraint, ConstraintAttributes, ConstraintKind, Exclusion, Expr, ForeignKey, Ident, IndexElement,
    IndexParameters, Key, KeyColumns, Pos, Qualifiers, ReferentialAction, SequenceOption,
};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

const MUST_BE_DEFERRABLE: &str = "constraint declared INITIALLY DEFERRED must be DEFERRABLE";

/// One of the attributes that may follow the constraint of a column.
#[derive(Clone, Copy)]
enum Attribute {
    Deferrable(bool),
    InitiallyDeferred(bool),
    Enforced(bool),
}

impl Attribute {
    fn sql(self) -> &'static str {
        match self {
            Self::Deferrable(true) => "DEFERRABLE",
            Self::Deferrable(false) => "NOT DEFERRABLE",
            Self::InitiallyDeferred(true) => "INITIALLY DEFERRED",
            Self::InitiallyDeferred(false) => "INITIALLY IMMEDIATE",
            Self::Enforced(true) => "ENFORCED",
            Self::Enforced(false) => "NOT ENFORCED",
        }
    }

    fn applies_to(self, kind: &ConstraintKind) -> bool {
        match self {
            Self::Enforced(_) => matches!(kind, ConstraintKind::Check(_) | ConstraintKind::ForeignKey(_)),
            _ => matches!(kind, ConstraintKind::Key(_) | ConstraintKind::ForeignKey(_)),
        }
    }

    /// Records this attribute in `attributes`. If an attribute of the same kind was recorded before, returns whether
    /// the two agree.
    fn record(self, attributes: &mut ConstraintAttributes) -> Option<bool> {
        let (slot, value) = match self {
            Self::Deferrable(value) => (&mut attributes.deferrable, value),
            Self::InitiallyDeferred(value) => (&mut attributes.initially_deferred, value),
            Self::Enforced(value) => (&mut attributes.enforced, value),
        };
        slot.replace(value).map(|before| before == value)
    }
}

fn is_contradictory(attributes: &ConstraintAttributes) -> bool {
    attributes.deferrable == Some(false) && attributes.initially_deferred == Some(true)
}

impl Parser<'_> {
    /// Parses the clauses after the type of a column or, with `of_domain`, of a domain.
    pub(super) fn qualifiers(&mut self, of_domain: bool) -> Result<Qualifiers> {
        let mut found = Qualifiers::default();
        loop {
            let pos = self.pos();
            if self.eat(Kw::Collate) {
                if found.collation.replace(self.collation_name()?).is_some() {
                    return Err(self.syntax_error(pos, "multiple COLLATE clauses not allowed"));
                }
            } else if let Some(attribute) = self.constraint_attribute()? {
                if of_domain {
                    let what =
                        if matches!(attribute, Attribute::Enforced(_)) { "enforceability" } else { "deferrability" };
                    let message = format!("specifying constraint {what} not supported for domains");
                    return Err(self.error(pos, SqlState::FEATURE_NOT_SUPPORTED, message));
                }
                self.attach_attribute(attribute, found.constraints.last_mut(), pos)?;
            } else {
                let name = self.after(Kw::Constraint, Self::ident)?;
                let Some(kind) = self.column_constraint()? else {
                    return if name.is_some() { self.unexpected() } else { Ok(found) };
                };
                let no_inherit = matches!(kind, ConstraintKind::NotNull(_) | ConstraintKind::Check(_))
                    && self.eat([Kw::No, Kw::Inherit]);
                let attributes = ConstraintAttributes { no_inherit, ..ConstraintAttributes::default() };
                found.constraints.push(Constraint { name, kind, attributes, pos });
            }
        }
    }

    fn constraint_attribute(&mut self) -> Result<Option<Attribute>> {
        if self.eat(Kw::Initially) {
            let deferred = self.expect_one_of(&[(Kw::Deferred, true), (Kw::Immediate, false)])?;
            return Ok(Some(Attribute::InitiallyDeferred(deferred)));
        }
        let not = self.at(Kw::Not);
        let attribute = match self.keyword_at(usize::from(not)) {
            Some(Kw::Deferrable) => Attribute::Deferrable(!not),
            Some(Kw::Enforced) => Attribute::Enforced(!not),
            _ => return Ok(None),
        };
        self.skip(1 + usize::from(not));
        Ok(Some(attribute))
    }

    /// Gives an attribute to the column constraint before it.
    fn attach_attribute(&self, attribute: Attribute, last: Option<&mut Constraint>, pos: Pos) -> Result<()> {
        let Some(last) = last.filter(|last| attribute.applies_to(&last.kind)) else {
            return Err(self.syntax_error(pos, format!("misplaced {} clause", attribute.sql())));
        };
        if attribute.record(&mut last.attributes).is_some() {
            let clauses = match attribute {
                Attribute::Deferrable(_) => "DEFERRABLE/NOT DEFERRABLE",
                Attribute::InitiallyDeferred(_) => "INITIALLY IMMEDIATE/DEFERRED",
                Attribute::Enforced(_) => "ENFORCED/NOT ENFORCED",
            };
            return Err(self.syntax_error(pos, format!("multiple {clauses} clauses not allowed")));
        }
        if is_contradictory(&last.attributes) { Err(self.syntax_error(pos, MUST_BE_DEFERRABLE)) } else { Ok(()) }
    }

    fn column_constraint(&mut self) -> Result<Option<ConstraintKind>> {
        Ok(Some(match self.keyword() {
            Some(Kw::Not) => self.expect([Kw::Not, Kw::Null]).map(|()| ConstraintKind::NotNull(None))?,
            Some(Kw::Null) => self.expect(Kw::Null).map(|()| ConstraintKind::Null)?,
            Some(Kw::Default) => {
                self.advance();
                ConstraintKind::Default(self.restricted_expr()?)
            }
            Some(Kw::Check) => ConstraintKind::Check(self.check_condition()?),
            Some(Kw::Primary | Kw::Unique) => {
                let (primary, nulls_not_distinct) = self.key_head()?;
                let columns = Vec::new();
                let index = self.index_parameters(false)?;
                ConstraintKind::Key(Key { primary, nulls_not_distinct, columns, without_overlaps: false, index })
            }
            Some(Kw::References) => ConstraintKind::ForeignKey(self.references(KeyColumns::default())?),
            Some(Kw::Generated) => self.generated_clause()?,
            _ => return Ok(None),
        }))
    }

    fn check_condition(&mut self) -> Result<Expr> {
        self.expect(Kw::Check)?;
        self.parenthesized(Self::expr)
    }

    fn generated_clause(&mut self) -> Result<ConstraintKind> {
        self.expect(Kw::Generated)?;
        let pos = self.pos();
        let always = self.generated_when()?;
        if !self.at((Kw::As, Tk::LParen)) {
            return Ok(ConstraintKind::Identity { always, options: self.as_identity()? });
        }
        self.advance();
        let expr = self.parenthesized(Self::expr)?;
        let stored = self.eat_one_of(&[(Kw::Stored, true), (Kw::Virtual, false)]).unwrap_or(false);
        if !always {
            return Err(self.syntax_error(pos, "for a generated column, GENERATED ALWAYS must be specified"));
        }
        Ok(ConstraintKind::Generated { expr, stored })
    }

    /// Parses `ALWAYS | BY DEFAULT`, and returns true for ALWAYS.
    pub(super) fn generated_when(&mut self) -> Result<bool> {
        if self.eat(Kw::Always) { Ok(true) } else { self.expect([Kw::By, Kw::Default]).map(|()| false) }
    }

    /// Parses `AS IDENTITY [(options)]`.
    pub(super) fn as_identity(&mut self) -> Result<Vec<SequenceOption>> {
        self.expect([Kw::As, Kw::Identity])?;
        if self.at(Tk::LParen) { self.parenthesized(Self::some_sequence_options) } else { Ok(Vec::new()) }
    }

    /// Whether a table constraint comes next, and not a column.
    pub(super) fn at_table_constraint(&self) -> bool {
        matches!(self.keyword(), Some(Kw::Constraint | Kw::Check | Kw::Unique | Kw::Primary | Kw::Foreign))
            || self.at([Kw::Not, Kw::Null])
            || self.at([Kw::Exclude, Kw::Using])
            || self.at((Kw::Exclude, Tk::LParen))
    }

    /// Parses a table constraint or, if `of_domain` is set, a constraint of ALTER DOMAIN. In a domain constraint, NOT
    /// NULL names no column.
    pub(super) fn table_constraint(&mut self, of_domain: bool) -> Result<Constraint> {
        let pos = self.pos();
        let name = self.after(Kw::Constraint, Self::ident)?;
        let (kind, label) = match self.keyword() {
            Some(Kw::Check) => (ConstraintKind::Check(self.check_condition()?), "CHECK"),
            Some(Kw::Not) => {
                self.expect([Kw::Not, Kw::Null])?;
                (ConstraintKind::NotNull(if of_domain { None } else { Some(self.ident()?) }), "NOT NULL")
            }
            Some(Kw::Primary) => (self.key_constraint()?, "PRIMARY KEY"),
            Some(Kw::Unique) => (self.key_constraint()?, "UNIQUE"),
            Some(Kw::Exclude) => (ConstraintKind::Exclusion(self.exclusion()?), "EXCLUDE"),
            _ => {
                self.expect([Kw::Foreign, Kw::Key])?;
                let columns = self.key_columns()?;
                (ConstraintKind::ForeignKey(self.references(columns)?), "FOREIGN KEY")
            }
        };
        let start = self.pos();
        let attributes = self.constraint_attributes()?;
        let is_of_row = matches!(kind, ConstraintKind::Check(_) | ConstraintKind::NotNull(_));
        let is_foreign = matches!(kind, ConstraintKind::ForeignKey(_));
        let is_deferrable = attributes.deferrable == Some(true) || attributes.initially_deferred == Some(true);
        let may_lapse = is_foreign || matches!(kind, ConstraintKind::Check(_));
        let refused = match attributes.enforced {
            _ if is_deferrable && is_of_row => "DEFERRABLE",
            _ if attributes.not_valid && !is_of_row && !is_foreign => "NOT VALID",
            _ if attributes.no_inherit && !is_of_row => "NO INHERIT",
            Some(enforced) if !may_lapse => Attribute::Enforced(enforced).sql(),
            _ => return Ok(Constraint { name, kind, attributes, pos }),
        };
        let message = format!("{label} constraints cannot be marked {refused}");
        Err(self.error(start, SqlState::FEATURE_NOT_SUPPORTED, message))
    }

    /// Parses the attributes of a table constraint, in any order.
    pub(super) fn constraint_attributes(&mut self) -> Result<ConstraintAttributes> {
        let mut attributes = ConstraintAttributes::default();
        loop {
            let pos = self.pos();
            if self.eat([Kw::Not, Kw::Valid]) {
                attributes.not_valid = true;
            } else if self.eat([Kw::No, Kw::Inherit]) {
                attributes.no_inherit = true;
            } else if let Some(attribute) = self.constraint_attribute()? {
                let conflicts = attribute.record(&mut attributes) == Some(false);
                if is_contradictory(&attributes) {
                    return Err(self.syntax_error(pos, MUST_BE_DEFERRABLE));
                }
                if conflicts {
                    return Err(self.syntax_error(pos, "conflicting constraint properties"));
                }
            } else {
                return Ok(attributes);
            }
        }
    }

    /// Parses `PRIMARY KEY | UNIQUE [NULLS [NOT] DISTINCT]`. Returns whether the key is primary, and whether nulls are
    /// not distinct.
    fn key_head(&mut self) -> Result<(bool, bool)> {
        if self.eat(Kw::Unique) {
            return Ok((false, self.nulls_not_distinct()?));
        }
        self.expect([Kw::Primary, Kw::Key]).map(|()| (true, false))
    }

    /// Parses `[NULLS [NOT] DISTINCT]`.
    pub(super) fn nulls_not_distinct(&mut self) -> Result<bool> {
        if !self.eat(Kw::Nulls) {
            return Ok(false);
        }
        let not = self.eat(Kw::Not);
        self.expect(Kw::Distinct).map(|()| not)
    }

    fn key_constraint(&mut self) -> Result<ConstraintKind> {
        let (primary, nulls_not_distinct) = self.key_head()?;
        if !nulls_not_distinct && self.eat([Kw::Using, Kw::Index]) {
            return Ok(ConstraintKind::UsingIndex { primary, index: self.ident()? });
        }
        let (columns, without_overlaps) =
            self.parenthesized(|parser| Ok((parser.list(Self::ident)?, parser.eat([Kw::Without, Kw::Overlaps]))))?;
        let index = self.index_parameters(true)?;
        Ok(ConstraintKind::Key(Key { primary, nulls_not_distinct, columns, without_overlaps, index }))
    }

    fn index_parameters(&mut self, may_include: bool) -> Result<IndexParameters> {
        let include = if may_include && self.eat(Kw::Include) { self.ident_list()? } else { Vec::new() };
        let options = self.with_definitions()?;
        let tablespace = self.after([Kw::Using, Kw::Index, Kw::Tablespace], Self::ident)?;
        Ok(IndexParameters { include, options, tablespace })
    }

    fn exclusion(&mut self) -> Result<Exclusion> {
        self.expect(Kw::Exclude)?;
        let method = self.after(Kw::Using, Self::ident)?;
        let elements = self.parenthesized_list(|parser| {
            let element = parser.index_element()?;
            parser.expect(Kw::With)?;
            let is_wrapped = parser.at((Kw::Operator, Tk::LParen));
            Ok((element, if is_wrapped { parser.operator_name()? } else { parser.bare_operator_name()? }))
        })?;
        let index = self.index_parameters(true)?;
        let predicate = self.after(Kw::Where, |parser| parser.parenthesized(Self::expr))?;
        Ok(Exclusion { method, elements, index, predicate })
    }

    /// Parses a partition key with its collation and operator class.
    pub(super) fn partition_key(&mut self) -> Result<IndexElement> {
        let expr = self.key_expression()?;
        let collation = self.after(Kw::Collate, Self::collation_name)?;
        let at_nulls_order = self.at(Kw::Nulls) && matches!(self.keyword_at(1), Some(Kw::First | Kw::Last));
        let class = if self.at_ident() && !at_nulls_order { Some(self.any_name()?) } else { None };
        Ok(IndexElement { expr, collation, class, class_options: Vec::new(), descending: None, nulls_first: None })
    }

    /// Parses a column, a call, or an expression in parentheses.
    pub(super) fn key_expression(&mut self) -> Result<Expr> {
        if self.at(Tk::LParen) {
            self.parenthesized(Self::expr)
        } else if self.at_call() {
            self.windowless_call()
        } else {
            self.ident().map(Expr::column)
        }
    }

    pub(super) fn index_element(&mut self) -> Result<IndexElement> {
        let mut element = self.partition_key()?;
        if element.class.is_some() && self.at(Tk::LParen) {
            element.class_options = self.definitions()?;
        }
        element.descending = self.eat_one_of(&[(Kw::Asc, false), (Kw::Desc, true)]);
        element.nulls_first = self.nulls_order();
        Ok(element)
    }

    fn key_columns(&mut self) -> Result<KeyColumns> {
        self.expect(Tk::LParen)?;
        let mut columns = KeyColumns { names: vec![self.ident()?], period: None };
        while columns.period.is_none() && self.eat(Tk::Comma) {
            if self.at_kind_before_name(Kw::Period) {
                columns.period = self.after(Kw::Period, Self::ident)?;
            } else {
                columns.names.push(self.ident()?);
            }
        }
        self.expect(Tk::RParen).map(|()| columns)
    }

    fn references(&mut self, columns: KeyColumns) -> Result<ForeignKey> {
        self.expect(Kw::References)?;
        let parent = self.qualified_name()?;
        let parent_columns = if self.at(Tk::LParen) { self.key_columns()? } else { KeyColumns::default() };
        if self.at([Kw::Match, Kw::Partial]) {
            return Err(self.error(self.pos(), SqlState::FEATURE_NOT_SUPPORTED, "MATCH PARTIAL not yet implemented"));
        }
        let match_full = self.eat(Kw::Match) && self.expect_one_of(&[(Kw::Full, true), (Kw::Simple, false)])?;
        let mut on_update = None;
        let mut on_delete = None;
        let mut set_columns = Vec::new();
        while self.at(Kw::On) {
            let pos = self.pos();
            self.advance();
            if on_delete.is_none() && self.eat(Kw::Delete) {
                let (action, columns) = self.referential_action()?;
                on_delete = Some(action);
                set_columns = columns;
            } else if on_update.is_none() && self.eat(Kw::Update) {
                let (action, columns) = self.referential_action()?;
                if !columns.is_empty() {
                    let message =
                        format!("a column list with {} is only supported for ON DELETE actions", action.sql());
                    return Err(self.error(pos, SqlState::FEATURE_NOT_SUPPORTED, message));
                }
                on_update = Some(action);
            } else {
                return self.unexpected();
            }
        }
        let [on_update, on_delete] = [on_update, on_delete].map(|action| action.unwrap_or(ReferentialAction::NoAction));
        Ok(ForeignKey { columns, parent, parent_columns, match_full, on_update, on_delete, set_columns })
    }

    fn referential_action(&mut self) -> Result<(ReferentialAction, Vec<Ident>)> {
        let action = self.expect_phrase()?;
        let sets = matches!(action, ReferentialAction::SetNull | ReferentialAction::SetDefault);
        Ok((action, if sets { self.optional_ident_list()? } else { Vec::new() }))
    }
}
