//! The display of comparisons of a [`CaselessType`], such as `citext`, whose syntax has no place for the schema of the operator.
//!
//! Where the search path lacks the extension, as in a dump, such text would be read as a comparison of `text`. Its operands are then
//! shown in lower case, which is how the operators of such a type are defined.

use alluvium_base::error::Result;
use alluvium_syntax::VisitorMut;
use alluvium_syntax::ast::{
    Alias, Call, Expr, ExprKind, FromItem, Ident, Literal, OperatorName, Pos, QualifiedName, Query, QueryBody, Select,
    SpecialForm, Step, Target,
};
use alluvium_types::DataType;
use alluvium_types::functions::extensions::CaselessType;

use super::annotations::{self, is_extension_operand as is_marked};
use super::identity;

/// A visitor that rewrites comparisons of case-insensitive types such as `citext` for display. It replaces the marked
/// operands that [`Equivalents`](super::equivalents::Equivalents) has left.
pub(super) struct Comparisons {
    pub of: CaselessType,
    /// Whether the search path finds the operators.
    pub are_visible: bool,
}

fn is_of_type(operand: &Expr, of: CaselessType) -> bool {
    annotations::cast_type(operand).is_some_and(|to| to.name.name == of.name() && to.array_bounds.is_empty())
}

fn has_marked_field(row: &Expr) -> bool {
    matches!(&row.kind, ExprKind::Row { fields, .. } if fields.iter().any(is_marked))
}

/// Leaves an operator to be found by its symbol, as that of `text`.
fn use_search_path(OperatorName(name): &mut OperatorName) {
    name.qualifiers.clear();
    name.identity = None;
}

fn lower(operand: Expr) -> Expr {
    let text = ExprKind::Cast { operand: Box::new(operand), to: Box::new(identity::type_name(DataType::TEXT)) };
    ExprKind::Call(Box::new(Call::new(QualifiedName::system("lower", Pos::NONE), vec![text.into()]))).into()
}

/// NULLIF as `(array_remove(ARRAY[value], other))[1]`, which compares by the type's own equality and evaluates each operand once.
fn null_if(value: Expr, other: Expr) -> ExprKind {
    let args = vec![ExprKind::Array(vec![value]).into(), other];
    let rest = ExprKind::Call(Box::new(Call::new(QualifiedName::system("array_remove", Pos::NONE), args)));
    ExprKind::Indirection { base: Box::new(rest.into()), steps: vec![Step::Index(Literal::Integer(1).into())] }
}

/// Puts the outputs of a query in lower case where the fields of `row` are marked as case-insensitive.
fn lower_outputs(query: &mut Query, row: &Expr) {
    let ExprKind::Row { fields, .. } = &row.kind else { return };
    let columns: Vec<Ident> = (1..=fields.len()).map(|at| Ident::new(format!("column{at}"))).collect();
    let target = |(name, field): (&Ident, &Expr)| {
        let column = Expr::column(name.clone());
        Target { expr: if is_marked(field) { lower(column) } else { column }, alias: None }
    };
    let targets = columns.iter().zip(fields).map(target).collect();
    let alias = Some(Alias { name: Ident::new("query"), columns });
    let from = vec![FromItem::Subquery { lateral: false, query: Box::new(query.clone()), alias, pos: Pos::NONE }];
    *query = Query::new(QueryBody::Select(Box::new(Select { targets, from, ..Select::default() })), Pos::NONE);
}

impl Comparisons {
    fn show(&self, operand: &mut Expr, is_folded: bool) {
        let plain = annotations::plain_operand(annotations::take(operand));
        *operand = if is_folded && !self.are_visible { lower(plain) } else { plain };
    }

    /// Rewrites the operand and the other values of IN or BETWEEN for display. The operand has no mark of its own.
    fn show_all(&self, operand: &mut Expr, others: Vec<&mut Expr>) {
        let is_folded = others.iter().all(|other| is_of_type(other, self.of));
        others.into_iter().chain([operand]).for_each(|value| self.show(value, is_folded));
    }
}

impl VisitorMut for Comparisons {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        if is_marked(expr) {
            self.show(expr, true);
        }
        match &mut expr.kind {
            ExprKind::Between { operand, low, high, .. } => self.show_all(operand, vec![&mut **low, &mut **high]),
            ExprKind::InList { operand, list, .. } => self.show_all(operand, list.iter_mut().collect()),
            ExprKind::InQuery { operand, query, negated: false } if !self.are_visible && is_marked(operand) => {
                let mut op = OperatorName(QualifiedName::new(None, "="));
                identity::set_extension(&mut op.0, self.of.extension);
                let left = Box::new(annotations::plain_operand(annotations::take(operand)));
                expr.kind = ExprKind::QuantifiedQuery { left, op, all: false, query: query.clone() };
            }
            ExprKind::InQuery { operand, query, .. } if !self.are_visible && has_marked_field(operand) => {
                lower_outputs(query, operand);
            }
            ExprKind::QuantifiedQuery { left, op, query, .. } if !self.are_visible && has_marked_field(left) => {
                lower_outputs(query, left);
                use_search_path(op);
            }
            ExprKind::Special { form: SpecialForm::NullIf, args } if !self.are_visible => {
                if let [value, other] = args.as_mut_slice()
                    && is_marked(value)
                {
                    let plain = |operand: &mut Expr| annotations::plain_operand(annotations::take(operand));
                    expr.kind = null_if(plain(value), plain(other));
                }
            }
            ExprKind::Binary { left, op, .. } if has_marked_field(left) => use_search_path(op),
            _ => {}
        }
        Ok(())
    }
}
