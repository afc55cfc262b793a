//! Paths into `jsonb` columns, which copies keep as columns of their own.
//!
//! Where a plan uses nothing of a document but constant paths, the scan does not read the document. It gives a struct of these paths in its
//! place, which operators hand on like any other column.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::{Expr, Node, Plan};
use alluvium_types::functions::DocumentPath;
use arrow::array::{AsArray, RecordBatch, StructArray};
use arrow::datatypes::{DataType, Field, Fields, Schema, SchemaRef};
use datafusion_expr::ColumnarValue;
use datafusion_physical_expr_common::physical_expr::PhysicalExpr;

use super::{Output, Physical, column};

/// The column and the path of an expression that follows a constant path from a `jsonb` column.
pub(super) fn path_of(expr: &Expr) -> Option<(usize, DocumentPath)> {
    let Expr::Call { function, args, .. } = expr else { return None };
    let [document, Expr::Literal { value, .. }] = &args[..] else { return None };
    if !document.data_type().same_type(alluvium_types::DataType::JSONB) {
        return None;
    }
    let (index, path) = match document {
        Expr::Column { index, .. } => (*index, DocumentPath::default()),
        _ => path_of(document)?,
    };
    Some((index, path.followed_by(function, value)?))
}

/// The uses of an operator's columns. Each used column maps to the `jsonb` paths that are read, or to `None` if the
/// whole value is used.
#[derive(Clone, Default)]
struct Uses(BTreeMap<usize, Option<BTreeSet<DocumentPath>>>);

impl Uses {
    fn all_of(plan: &Plan) -> Uses {
        Uses((0..plan.columns.len()).map(|index| (index, None)).collect())
    }

    fn add(&mut self, index: usize, paths: Option<BTreeSet<DocumentPath>>) {
        match (self.0.entry(index).or_insert_with(|| Some(BTreeSet::new())), paths) {
            (Some(known), Some(paths)) => known.extend(paths),
            (known, _) => *known = None,
        }
    }

    fn add_expr(&mut self, expr: &Expr) {
        match (path_of(expr), expr) {
            (Some((index, path)), _) => self.add(index, Some([path].into())),
            (None, Expr::Column { index, .. }) => self.add(*index, None),
            (None, _) => expr.for_each_child(&mut |child| self.add_expr(child)),
        }
    }

    /// Splits the uses between the two sides of a join, whose left side has `width` columns.
    fn split(mut self, width: usize) -> [Uses; 2] {
        let right = self.0.split_off(&width).into_iter().map(|(index, paths)| (index - width, paths));
        [self, Uses(right.collect())]
    }
}

/// For each scan in a plan, how the operators above it use its columns: whole, or only through `jsonb` paths.
#[derive(Default)]
pub(super) struct Documents {
    scans: HashMap<*const Plan, Uses>,
    /// For each CTE, how all its references together use its columns.
    ctes: HashMap<usize, Uses>,
}

/// Whether a plan gives only columns of a table, as they are.
fn is_plain_scan(plan: &Plan) -> bool {
    match &plan.node {
        Node::Project { input, exprs } => {
            exprs.iter().all(|expr| matches!(expr, Expr::Column { .. })) && is_plain_scan(input)
        }
        node => matches!(node, Node::SeqScan { .. }),
    }
}

impl Documents {
    pub(super) fn of(plan: &Plan) -> Documents {
        let mut documents = Documents::default();
        documents.add(plan);
        documents
    }

    /// Analyzes the use of `jsonb` paths in a plan whose output columns are all needed in full.
    pub(super) fn add(&mut self, plan: &Plan) {
        self.visit(plan, Uses::all_of(plan));
    }

    /// Analyzes the use of `jsonb` paths in a CTE's query, or in a copy of it. The CTE's references must have been
    /// analyzed first.
    pub(super) fn add_cte(&mut self, id: usize, plan: &Plan) {
        self.visit(plan, self.ctes.get(&id).cloned().unwrap_or_default());
    }

    /// Returns the `jsonb` paths that are read from a scan's column, if nothing else of the column is used.
    pub(super) fn paths(&self, scan: &Plan, index: usize) -> Option<&BTreeSet<DocumentPath>> {
        self.scans.get(&std::ptr::from_ref(scan))?.0.get(&index)?.as_ref()
    }

    fn visit(&mut self, plan: &Plan, mut uses: Uses) {
        match &plan.node {
            Node::SeqScan { .. } => _ = self.scans.insert(plan, uses),
            Node::Append { inputs, .. } if inputs.iter().all(is_plain_scan) => {
                inputs.iter().for_each(|input| self.visit(input, uses.clone()));
            }
            Node::With { ctes, input } => {
                self.visit(input, uses);
                ctes.iter().rev().for_each(|cte| self.add_cte(cte.id, &cte.plan));
            }
            Node::CteScan { id } => {
                let all = self.ctes.entry(*id).or_default();
                uses.0.into_iter().for_each(|(index, paths)| all.add(index, paths));
            }
            Node::Project { input, exprs } => {
                let mut below = Uses::default();
                for (index, paths) in uses.0 {
                    match &exprs[index] {
                        Expr::Column { index, .. } => below.add(*index, paths),
                        expr => below.add_expr(expr),
                    }
                }
                self.visit(input, below);
            }
            Node::Aggregate { input, .. } => {
                let mut below = Uses::default();
                plan.for_each_expr(&mut |expr| below.add_expr(expr));
                self.visit(input, below);
            }
            Node::Filter { input, .. }
            | Node::Sort { input, .. }
            | Node::Limit { input, .. }
            | Node::Distinct { input, on: Some(_) }
            | Node::Window { input, .. } => {
                uses.0.split_off(&input.columns.len());
                plan.for_each_expr(&mut |expr| uses.add_expr(expr));
                self.visit(input, uses);
            }
            Node::HashJoin { left, right, left_keys, right_keys, filter, .. } => {
                filter.iter().for_each(|filter| uses.add_expr(filter));
                for ((side, keys), mut uses) in
                    [(left, left_keys), (right, right_keys)].into_iter().zip(uses.split(left.columns.len()))
                {
                    keys.iter().for_each(|key| uses.add_expr(key));
                    self.visit(side, uses);
                }
            }
            _ => plan.for_each_input(&mut |input| self.visit(input, Uses::all_of(input))),
        }
    }
}

/// Returns the Arrow struct field that holds the values of one `jsonb` path.
pub(super) fn path_field(path: &DocumentPath, form: DataType) -> Field {
    Field::new(format!("{path:?}"), form, true)
}

/// Translates an expression that is a path into a document which the scan has returned as a struct of paths. Returns
/// `None` for other expressions.
pub(super) fn path_column(expr: &Expr, outputs: &[Output], schema: &SchemaRef) -> Result<Option<Physical>> {
    let Some((index, path)) = path_of(expr) else { return Ok(None) };
    let at = outputs[index].column()?;
    let DataType::Struct(fields) = schema.field(at).data_type() else { return Ok(None) };
    let found = fields.find(path_field(&path, DataType::Null).name());
    let (field, _) =
        found.ok_or_else(|| alluvium_base::error::SqlError::internal("a JSON path was not extracted by the scan"))?;
    Ok(Some(Arc::new(Paths { fields: fields.clone(), taken: Some(field), operands: vec![column(schema, at)] })))
}

/// Builds a struct expression from the columns that hold the extracted paths of one `jsonb` document.
pub(super) fn document(columns: std::ops::Range<usize>, schema: &SchemaRef) -> Physical {
    let operands = columns.clone().map(|at| column(schema, at)).collect();
    Arc::new(Paths { fields: schema.fields()[columns].into(), taken: None, operands })
}

/// An expression that builds a struct from its operands, or extracts the field `taken` from its only operand.
#[derive(Debug, Eq)]
struct Paths {
    fields: Fields,
    taken: Option<usize>,
    operands: Vec<Physical>,
}

impl PartialEq for Paths {
    fn eq(&self, other: &Self) -> bool {
        self.taken == other.taken && self.operands == other.operands
    }
}

impl Hash for Paths {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.taken, &self.operands).hash(state);
    }
}

impl fmt::Display for Paths {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "paths {:?} of {:?}", self.taken, self.operands)
    }
}

impl PhysicalExpr for Paths {
    fn data_type(&self, _: &Schema) -> datafusion_common::Result<DataType> {
        Ok(self.taken.map_or_else(|| DataType::Struct(self.fields.clone()), |at| self.fields[at].data_type().clone()))
    }

    fn nullable(&self, _: &Schema) -> datafusion_common::Result<bool> {
        Ok(true)
    }

    fn evaluate(&self, batch: &RecordBatch) -> datafusion_common::Result<ColumnarValue> {
        let arrays = crate::expressions::function::arrays_of(&self.operands, batch)?;
        Ok(ColumnarValue::Array(match self.taken {
            None => Arc::new(StructArray::try_new(self.fields.clone(), arrays, None)?),
            // An outer join makes the struct NULL, and may leave its fields as they are.
            Some(at) => arrays[0].as_struct().flatten().1.swap_remove(at),
        }))
    }

    fn children(&self) -> Vec<&Physical> {
        self.operands.iter().collect()
    }

    fn with_new_children(self: Arc<Self>, operands: Vec<Physical>) -> datafusion_common::Result<Physical> {
        Ok(Arc::new(Paths { fields: self.fields.clone(), taken: self.taken, operands }))
    }

    fn fmt_sql(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{self}")
    }
}
