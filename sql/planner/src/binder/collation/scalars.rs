//! The collation pass over expressions.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::collation::{self, Rules};
use alluvium_catalog::{Catalog, Oid};
use alluvium_types::collation::{Collator, Rule, TextVersion, case, key_type};
use alluvium_types::functions::framework::operand::{OPERAND, WITH_OPERAND};
use alluvium_types::functions::strings::collated_search;
use alluvium_types::functions::strings::collation::{
    CollationUse, INDETERMINATE, KEY_VALUE, LIKE, LOWER, MARKED_PATTERN, NONDETERMINISTIC, SORT_KEY, is_collatable,
};
use alluvium_types::functions::strings::pattern::Classes;
use alluvium_types::functions::{
    AggregateRef, AggregateSteps, Builtin, FunctionRef, Intrinsic, Overloads, Routine, RoutineBody, ScalarFunction,
    field_function,
};
use alluvium_types::{BaseType, DataType, Datum};
use hashbrown::{HashMap, HashSet};

use super::derivation::{Derivation, Strength};
use super::{MARKER, OutputCollation, catalog_of, may_be_collated, may_hold_text};
use crate::PlanContext;
use crate::binder::expressions::constant;
use crate::binder::{Columns, fold_cast};
use crate::logical::scalar::{ColumnId, Scalar, Subquery, SubqueryKind};

/// The kind of comparison that an operation needs from a collation.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Need {
    Equality,
    Order,
}

/// The state of the pass that derives and applies the collations of one statement.
pub(super) struct Pass<'a> {
    context: &'a PlanContext<'a>,
    pub catalog: &'a Catalog,
    pub columns: &'a mut Columns,
    /// The collation derived for each computed column.
    pub computed: HashMap<ColumnId, Derivation>,
    /// The columns of select lists that have a COLLATE clause.
    pub explicit: HashSet<ColumnId>,
    /// For each column of each CTE, the derived collation and whether the column holds collation sort keys.
    pub ctes: HashMap<usize, Vec<(Derivation, bool)>>,
    /// The collation derived for each shared operand, by slot. A shared operand is evaluated once and used several
    /// times.
    operands: HashMap<Datum, Derivation>,
    /// The collation derived from the arguments of each inlined function whose body is being visited.
    pub calls: HashMap<Oid, Derivation>,
    rules: HashMap<Oid, Rules>,
    /// The collator of `jsonb`, once it has been asked for.
    documents: Option<Option<Collator>>,
    /// The first error. The visitors of the tree cannot return one.
    failure: Option<SqlError>,
}

fn text(value: &str) -> Scalar {
    Scalar::Literal { value: Datum::text(value), data_type: DataType::TEXT }
}

pub(super) fn take(scalar: &mut Scalar) -> Scalar {
    std::mem::replace(scalar, Scalar::bool(false))
}

/// Replaces `scalar` with the call `function(scalar, constant)`.
fn wrap(scalar: &mut Scalar, function: &'static ScalarFunction, constant: Scalar, data_type: DataType) {
    *scalar = Scalar::Call { function: FunctionRef::builtin(function), args: vec![take(scalar), constant], data_type };
}

/// Builds an expression that converts a collation sort key back to the original value.
pub(super) fn key_value(key: Scalar, data_type: DataType) -> Scalar {
    Scalar::Call { function: FunctionRef::builtin(&KEY_VALUE), args: vec![key], data_type }
}

/// Makes an operand raise an error when it is evaluated, which is when PostgreSQL raises it.
fn refuse(operand: &mut Scalar, error: &'static ScalarFunction, operation: &str) {
    let data_type = operand.data_type();
    wrap(operand, error, text(operation), data_type);
}

/// Returns whether a regular expression may use a named character class.
fn may_name_class(pattern: &Scalar) -> bool {
    let Scalar::Literal { value: Datum::Text(pattern), .. } = pattern else { return true };
    pattern.contains('\\') || pattern.contains("[:")
}

/// Gives the parameters of a user-defined function the collation of its arguments.
fn collate_routine<F: Builtin>(function: &mut FunctionRef<F>, input: &Derivation) {
    if let Some(routine) = function.as_routine().filter(|_| input.chosen().is_some()) {
        let routine = Arc::new(Routine { collation: input.chosen(), ..Routine::clone(routine) });
        FunctionRef::routine(&routine).into_iter().for_each(|collated| *function = collated);
    }
}

impl<'a> Pass<'a> {
    pub fn new(context: &'a PlanContext<'a>, columns: &'a mut Columns) -> Self {
        let (computed, explicit, ctes, operands, rules) = Default::default();
        Self {
            context,
            catalog: catalog_of(context),
            columns,
            computed,
            explicit,
            ctes,
            operands,
            calls: HashMap::new(),
            rules,
            documents: None,
            failure: None,
        }
    }

    pub fn finish(self) -> Result<()> {
        self.failure.map_or(Ok(()), Err)
    }

    pub fn fail(&mut self, error: SqlError) {
        self.failure.get_or_insert(error);
    }

    /// Whether the stack has room for another level.
    pub fn may_descend(&mut self) -> bool {
        alluvium_base::stack::check().map_err(|error| self.fail(error)).is_ok()
    }

    pub fn name(&self, oid: Oid) -> &'a str {
        self.catalog.collation(oid).map_or("", |found| &found.name)
    }

    /// Returns the comparison rules of a derived collation. The derivation must have resolved to a single collation.
    fn rules(&mut self, derived: &Derivation) -> Rules {
        let oid = match derived {
            Derivation::Known(oid, _) if !derived.is_system() => *oid,
            Derivation::Known(oid, _) if self.catalog.text_semantics().has_ascii_letters() => *oid,
            _ => return Rules::default(),
        };
        if !self.rules.contains_key(&oid) {
            let rules = self.catalog.collation_rules(oid).map_err(|error| self.fail(error)).unwrap_or_default();
            self.rules.insert(oid, rules);
        }
        self.rules[&oid].clone()
    }

    fn document_collator(&mut self) -> Option<Collator> {
        if self.documents.is_none() {
            let found = self.catalog.collator_of(DataType::JSONB, None);
            self.documents = Some(found.map_err(|error| self.fail(error)).unwrap_or_default());
        }
        self.documents.clone().flatten()
    }

    /// Returns the rules by which a pattern is matched. In a database with a linguistic locale, a name has only the letters of ASCII.
    /// `lower` and `upper` do not follow these rules, because existing indexes hold their results.
    fn pattern_rules(&mut self, derived: &Derivation) -> Rules {
        if *derived == Derivation::NAME && self.rules(&Derivation::DEFAULT).collator.is_some() {
            return self.rules(&Derivation::implicit(collation::C));
        }
        self.rules(derived)
    }

    /// The collation that a column of a new table or view gets.
    pub fn output(&mut self, derived: &Derivation) -> OutputCollation {
        match derived {
            Derivation::Conflict(..) => OutputCollation::Indeterminate,
            _ if derived.is_system() && self.rules(&Derivation::DEFAULT).collator.is_none() => OutputCollation::OfType,
            Derivation::Known(oid, _) => OutputCollation::Derived(*oid),
            Derivation::None | Derivation::Document | Derivation::Row(_) => OutputCollation::OfType,
        }
    }

    /// Derives the collation of a column from its type and its COLLATE clause.
    fn declared(&mut self, data_type: DataType, declared: Option<Oid>) -> Derivation {
        if data_type.custom != 0 && may_hold_text(data_type) {
            // The plan now depends on the user-defined types.
            self.context.eval.types();
        }
        if data_type.base == BaseType::Jsonb && self.document_collator().is_some() {
            return Derivation::Document;
        }
        if data_type.base == BaseType::Record {
            let Some(fields) = self.catalog.field_collations(data_type).filter(|_| self.may_descend()) else {
                return Derivation::DEFAULT;
            };
            return Derivation::Row(fields.into_iter().map(|(of, declared)| self.declared(of, declared)).collect());
        }
        match (declared, self.catalog.type_collation(data_type)) {
            (_, None) => Derivation::None,
            (None, Some(collation::C)) if data_type.base == BaseType::Name => Derivation::NAME,
            (Some(oid), _) | (None, Some(oid)) => Derivation::implicit(oid),
        }
    }

    /// Returns the collation derived for a column, with the precedence assigned by the operator that computes the
    /// column.
    pub fn column(&mut self, id: ColumnId) -> Derivation {
        if let Some(derived) = self.computed.get(&id).filter(|derived| **derived != Derivation::None) {
            return derived.clone();
        }
        let of_table = || self.columns.table_column(id).and_then(|(table, at)| table.columns[at].collation);
        let declared = self.columns.collations.get(&id).copied().or_else(of_table);
        self.declared(self.columns.infos[id].data_type, declared)
    }

    /// Returns the collation derivation of a result whose operands have the derivation `input`.
    pub fn result(&mut self, input: Derivation, data_type: DataType) -> Derivation {
        match input {
            Derivation::Row(_) if data_type.is_pseudo_record() => input,
            Derivation::Known(..) | Derivation::Conflict(..) if is_collatable(data_type) => input,
            _ => self.declared(data_type, None),
        }
    }

    pub fn merge(&mut self, left: Derivation, right: Derivation) -> Derivation {
        left.merge(right).unwrap_or_else(|(left, right)| {
            let left = self.name(left);
            let right = self.name(right);
            let message = format!("collation mismatch between explicit collations \"{left}\" and \"{right}\"");
            self.fail(SqlError::new(SqlState::COLLATION_MISMATCH, message));
            Derivation::None
        })
    }

    /// Applies collations within each operand, and returns the collation derived from all operands together.
    pub fn scalars<'s>(&mut self, scalars: impl IntoIterator<Item = &'s mut Scalar>) -> Derivation {
        scalars.into_iter().fold(Derivation::None, |input, scalar| {
            let own = self.scalar(scalar);
            self.merge(input, own)
        })
    }

    fn rule(&mut self, derived: &Derivation, need: Need) -> Option<Rule> {
        if let Derivation::Row(fields) = derived {
            let rules: Vec<_> = fields.iter().map(|field| self.rule(field, need)).collect();
            return rules.iter().any(Option::is_some).then_some(Rule::Row(rules));
        }
        let collator =
            if *derived == Derivation::Document { self.document_collator() } else { self.rules(derived).collator };
        collator.filter(|collator| need == Need::Order || !collator.is_deterministic()).map(Rule::Text)
    }

    /// Replaces an operand with its sort key, unless comparing bytes agrees with the collation. Returns whether the
    /// operand was replaced.
    pub fn key(&mut self, operand: &mut Scalar, derived: &Derivation, need: Need) -> bool {
        if derived.conflict().is_some() {
            refuse(operand, &INDETERMINATE, "string comparison");
            return false;
        }
        // The equality of citext compares lower case by its bytes, under any collation.
        if need == Need::Equality && operand.data_type().base == BaseType::Citext {
            return false;
        }
        // The type decides this, because a function may have passed on the derivation of other arguments.
        let derived = match (operand.data_type().base, derived) {
            (BaseType::Jsonb, _) => &Derivation::Document,
            // The fields of this row are unknown, and the collator of documents orders their texts too.
            (BaseType::Record, _) if *derived == Derivation::DEFAULT && self.document_collator().is_some() => {
                &Derivation::Document
            }
            (_, Derivation::Document) => &Derivation::None,
            _ => derived,
        };
        let Some(rule) = self.rule(derived, need) else { return false };
        let name = derived.chosen().and_then(|oid| self.catalog.collation_name(oid, self.context.search_path));
        let rule = Scalar::Literal { value: rule.constant(name.as_deref()), data_type: DataType::BYTEA };
        let data_type = key_type(operand.data_type());
        wrap(operand, &SORT_KEY, rule, data_type);
        *operand = constant::fold(take(operand), &self.context.eval);
        true
    }

    /// Replaces the operands that hold text with their sort keys. Returns whether they were replaced.
    fn keys<'s>(&mut self, operands: impl IntoIterator<Item = &'s mut Scalar>, input: &Derivation, need: Need) -> bool {
        let is_text = |operand: &&mut Scalar| may_be_collated(operand.data_type()) || operand.data_type().is_unknown();
        operands.into_iter().filter(is_text).fold(false, |any, operand| self.key(operand, input, need) | any)
    }

    /// Applies the collations in an expression, and returns the derivation of the result.
    pub fn scalar(&mut self, scalar: &mut Scalar) -> Derivation {
        if !self.may_descend() {
            return Derivation::None;
        }
        let data_type = scalar.data_type();
        let input = match scalar {
            Scalar::Column { id, .. } => return self.column(*id).weakened(Strength::Passed),
            Scalar::Call { .. } => return self.inlined(scalar).unwrap_or_else(|| self.call(scalar)),
            Scalar::Subquery(subquery) => self.subquery(subquery),
            Scalar::Record { fields, .. } => {
                Derivation::Row(fields.iter_mut().map(|field| self.scalar(field).weakened(Strength::Passed)).collect())
            }
            Scalar::Distinct { left, right, .. } => {
                let input = self.scalars([&mut **left, &mut **right]);
                self.keys([&mut **left, &mut **right], &input, Need::Equality);
                input
            }
            Scalar::InList { expr, list, .. } => {
                let input = self.scalars([&mut **expr].into_iter().chain(list.iter_mut()));
                self.keys([&mut **expr].into_iter().chain(list), &input, Need::Equality);
                input
            }
            Scalar::Quantified { expr, operator, array, .. } => {
                let input = self.scalars([&mut **expr, &mut **array]);
                self.follow_provider(operator, &input);
                self.operands(operator, vec![&mut **expr, &mut **array], &input);
                input
            }
            Scalar::Extremum { args, data_type: result, .. } => {
                let input = self.scalars(args.iter_mut());
                if self.keys(args, &input, Need::Order) {
                    *result = key_type(data_type);
                    *scalar = key_value(take(scalar), data_type);
                }
                input
            }
            Scalar::Cast { expr, .. } => {
                let input = self.scalar(expr);
                *scalar = fold_cast(take(scalar), &self.context.eval);
                input
            }
            _ => {
                let mut input = Derivation::None;
                scalar.for_each_child_mut(&mut |child| {
                    let own = self.scalar(child);
                    input = self.merge(std::mem::take(&mut input), own);
                });
                input
            }
        };
        self.result(input, data_type)
    }

    fn call(&mut self, scalar: &mut Scalar) -> Derivation {
        let Scalar::Call { function, args, data_type } = scalar else { return Derivation::None };
        let result = *data_type;
        match args.as_mut_slice() {
            [value, Scalar::Literal { value: Datum::Oid(oid), .. }, explicit] if function.is(&MARKER) => {
                let derived = match constant::known(explicit) {
                    Some(Some(true)) => Derivation::Known(*oid, Strength::Explicit),
                    _ => Derivation::implicit(*oid),
                };
                self.scalar(value);
                let value = take(value);
                *scalar = value;
                return derived;
            }
            [Scalar::Literal { value: slot, .. }] if function.is(&OPERAND) => {
                return self.operands.get(&*slot).cloned().unwrap_or_default();
            }
            [Scalar::Literal { value: slot, .. }, value, body] if function.is(&WITH_OPERAND) => {
                let derived = self.scalar(value);
                self.operands.insert(slot.clone(), derived);
                return self.scalar(body);
            }
            [row, Scalar::Literal { value: Datum::Int4(at), .. }] if *function == field_function() => {
                return match self.scalar(row) {
                    Derivation::Row(mut fields) if (*at as usize) < fields.len() => fields.swap_remove(*at as usize),
                    _ => self.declared(result, None),
                };
            }
            _ => {}
        }
        let input = self.scalars(args.iter_mut());
        if function.is_domain_cast() {
            let own = self.declared(result, None);
            return if own == Derivation::DEFAULT { self.result(input, result) } else { own };
        }
        let has_text = args.iter().any(|arg| may_be_collated(arg.data_type()));
        match function.collation_use().filter(|_| has_text) {
            Some(CollationUse::Name) if is_collatable(args[0].data_type()) => {
                let oid = if let Derivation::Known(oid, _) = input { Some(oid) } else { None };
                let name = oid.and_then(|oid| self.catalog.collation_name(oid, self.context.search_path));
                *scalar = Scalar::Literal { value: name.map(Datum::text).unwrap_or_default(), data_type: result };
            }
            Some(CollationUse::Case(variant)) => {
                if input.conflict().is_some() {
                    refuse(&mut args[0], &INDETERMINATE, &format!("{}() function", variant.name));
                } else if let Some(rules) = self.rules(&input).case {
                    *function = FunctionRef::builtin(variant);
                    args.push(text(rules));
                }
            }
            Some(CollationUse::Match(_))
                if self.collated_search(function, collated_search::FUNCTIONS, args, &input) => {}
            Some(CollationUse::Match(_)) if let Some(like) = self.nondeterministic_match(function, args, &input) => {
                *scalar = like
            }
            Some(CollationUse::Match(_)) if let Some(like) = self.caseless_match(function, args, &input) => {
                *scalar = like
            }
            _ => {
                self.follow_provider(function, &input);
                if self.operands(function, args.iter_mut().collect(), &input) && may_be_collated(result) {
                    *data_type = key_type(result);
                    *scalar = key_value(take(scalar), result);
                }
            }
        }
        if matches!(scalar, Scalar::Call { function, .. } if function.intrinsic() != Some(Intrinsic::TypeOf)) {
            *scalar = constant::fold(take(scalar), &self.context.eval);
        }
        self.result(input, result)
    }

    /// Prepares a function and its operands for their collation. Returns whether the operands have become sort keys.
    pub fn operands<F: Builtin>(
        &mut self,
        function: &mut FunctionRef<F>,
        mut operands: Vec<&mut Scalar>,
        input: &Derivation,
    ) -> bool {
        collate_routine(function, input);
        match function.collation_use() {
            Some(CollationUse::Order) => return self.keys(operands, input, Need::Order),
            Some(CollationUse::Equality) => return self.keys(operands, input, Need::Equality),
            Some(CollationUse::Match(operation)) if !operands.is_empty() => {
                self.require_deterministic(operands[0], input, operation);
            }
            Some(CollationUse::Pattern) if let [subject, pattern, others @ ..] = &mut operands[..] => {
                self.require_deterministic(subject, input, "regular expressions");
                let data_type = pattern.data_type();
                let needs_mark = |rules: &&str| match Classes::of_case_rules(rules) {
                    Classes::Libc => false,
                    Classes::Ascii => true,
                    // A further operand can be another escape character. Without a mark, the planner can search an index for the pattern.
                    Classes::Posix | Classes::Standard => !others.is_empty() || may_name_class(pattern),
                };
                if let Some(rules) = self.pattern_rules(input).case.filter(needs_mark)
                    && is_collatable(data_type)
                {
                    wrap(pattern, &MARKED_PATTERN, text(rules), data_type);
                    **pattern = constant::fold(take(pattern), &self.context.eval);
                }
            }
            _ => {}
        }
        false
    }

    /// Passes the collation of the arguments to the support functions of a user-defined aggregate. A built-in support
    /// function cannot take a collation.
    pub fn support_functions(&mut self, aggregate: &mut AggregateRef, input: &Derivation) {
        let Some(routine) = aggregate.as_routine() else { return };
        let RoutineBody::Aggregate(Some(steps)) = &routine.body else { return };
        let mut transition = steps.transition.clone();
        let mut finish = steps.finish.clone();
        let has_text = steps.types.iter().any(|of| may_hold_text(*of));
        for step in std::iter::once(&mut transition).chain(&mut finish) {
            let needs_collation = match step.collation_use().filter(|_| has_text) {
                Some(CollationUse::Order) => self.rule(input, Need::Order).is_some(),
                Some(CollationUse::Equality) => self.rule(input, Need::Equality).is_some(),
                Some(_) => input.chosen().is_some() && self.rules(input).case.is_some(),
                None => false,
            };
            if needs_collation {
                let feature = format!("the built-in function {} in an aggregate of collated text", step.name());
                self.fail(SqlError::unsupported(&feature).with_hint("Call it from a function in SQL."));
            }
            collate_routine(step, input);
        }
        let types = steps.types.clone();
        let initial = steps.initial.clone();
        let steps = AggregateSteps { transition, finish, final_extra: steps.final_extra, types, initial };
        let body = RoutineBody::Aggregate(Some(Arc::new(steps)));
        let routine = Arc::new(Routine { collation: input.chosen(), body, ..Routine::clone(routine) });
        FunctionRef::routine(&routine).into_iter().for_each(|collated| *aggregate = collated);
    }

    fn require_deterministic(&mut self, operand: &mut Scalar, input: &Derivation, operation: &str) {
        if input.conflict().is_some() {
            refuse(operand, &INDETERMINATE, operation.trim_end_matches('s'));
        } else if self.rules(input).nondeterministic().is_some() {
            refuse(operand, &NONDETERMINISTIC, operation);
        }
    }

    /// Returns a collation as a constant argument, if it is nondeterministic.
    fn nondeterministic_rule(&mut self, input: &Derivation) -> Option<Scalar> {
        let rule = Rule::Text(self.rules(input).nondeterministic()?.clone());
        let name = input.chosen().and_then(|oid| self.catalog.collation_name(oid, self.context.search_path));
        Some(Scalar::Literal { value: rule.constant(name.as_deref()), data_type: DataType::BYTEA })
    }

    /// Replaces a search for substrings under a nondeterministic collation with its namesake among `variants`. Returns whether
    /// it was replaced.
    pub fn collated_search<F: Builtin>(
        &mut self,
        function: &mut FunctionRef<F>,
        variants: &'static [F],
        args: &mut Vec<Scalar>,
        input: &Derivation,
    ) -> bool {
        if function.is_builtin()
            && function.args().first() == Some(&DataType::TEXT)
            && let Some(rule) = self.nondeterministic_rule(input)
            && let Some(variant) =
                variants.iter().map(FunctionRef::builtin).find(|variant| variant.name() == function.name())
        {
            *function = variant;
            args.push(rule);
            return true;
        }
        false
    }

    /// LIKE of text under a nondeterministic collation.
    fn nondeterministic_match(
        &mut self,
        function: &FunctionRef,
        args: &[Scalar],
        input: &Derivation,
    ) -> Option<Scalar> {
        let intrinsic = function.intrinsic().filter(|found| matches!(found, Intrinsic::Like | Intrinsic::NotLike))?;
        if input.conflict().is_some() || function.args().contains(&DataType::CITEXT) {
            return None;
        }
        let rule = self.nondeterministic_rule(input)?;
        let mut args = args.to_vec();
        args.push(rule);
        let like = Scalar::Call { function: FunctionRef::builtin(&LIKE), args, data_type: DataType::BOOL };
        Some(if intrinsic == Intrinsic::Like { like } else { Scalar::Not(Box::new(like)) })
    }

    /// Rewrites ILIKE as LIKE on lower-case operands, for collations whose case mapping differs from Unicode's.
    fn caseless_match(&mut self, function: &FunctionRef, args: &[Scalar], input: &Derivation) -> Option<Scalar> {
        let rules = self.pattern_rules(input);
        let is_special =
            |own: &&str| (*own == case::ASCII || case::is_turkic(own)) && rules.nondeterministic().is_none();
        let own = rules.case.filter(is_special)?;
        let intrinsic = function.intrinsic()?;
        let symbol = match intrinsic {
            Intrinsic::ILike => "~~",
            Intrinsic::NotILike => "!~~",
            _ => return None,
        };
        let lower = |arg: &Scalar| {
            let mut arg = arg.clone();
            wrap(&mut arg, &LOWER, text(own), DataType::TEXT);
            constant::fold(arg, &self.context.eval)
        };
        let like = Overloads::builtin(symbol).operator(Some(DataType::TEXT), DataType::TEXT).ok()?.function;
        let exact = Scalar::Call { function: like, args: args.iter().map(lower).collect(), data_type: DataType::BOOL };
        // The original finds at least the same rows, and a trigram index serves it.
        let wider = Scalar::Call { function: function.clone(), args: args.to_vec(), data_type: DataType::BOOL };
        let keeps_original = own == case::ASCII && intrinsic == Intrinsic::ILike && !wider.is_volatile();
        Some(if keeps_original { Scalar::And(vec![wider, exact]) } else { exact })
    }

    /// Makes ILIKE map case as the provider of its collation does.
    fn follow_provider(&mut self, function: &mut FunctionRef, input: &Derivation) {
        if matches!(function.intrinsic(), Some(Intrinsic::ILike | Intrinsic::NotILike))
            && self.catalog.text_version() > TextVersion::First
            && !function.args().contains(&DataType::CITEXT)
            && let Some(rules) = self.pattern_rules(input).case
        {
            // `caseless_match` has rewritten a single match under these rules, which trigram indexes do not follow.
            if case::is_turkic(rules) {
                self.fail(
                    SqlError::unsupported("ILIKE with ANY or ALL under a Turkic collation").with_hint("Use OR or AND."),
                );
            } else if let Some(variant) = function.caseless_under(rules) {
                *function = variant;
            }
        }
    }

    fn subquery(&mut self, Subquery { kind, query, output, .. }: &mut Subquery) -> Derivation {
        self.relation(query);
        let SubqueryKind::Quantified { left, operators, .. } = kind else {
            return output.first().map_or(Derivation::None, |id| self.column(*id).weakened(Strength::Implicit));
        };
        let mut keys = Vec::new();
        for ((value, operator), id) in left.iter_mut().zip(operators).zip(output) {
            let own = self.scalar(value);
            let other = self.column(*id).weakened(Strength::Implicit);
            let input = self.merge(own, other);
            let mut read = self.columns.scalar(*id);
            self.follow_provider(operator, &input);
            self.operands(operator, vec![value, &mut read], &input);
            if !matches!(read, Scalar::Column { .. }) {
                *id = self.columns.add(read.data_type(), &self.columns.name(*id));
                keys.push((*id, read));
            }
        }
        *query = std::mem::replace(query, crate::logical::rel::Rel::unit()).mapped(keys);
        Derivation::None
    }
}
