//! Scans: the columns of a copy that are read, and the forms in which they come out.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::usage::{AccessPath, Counter, Meter};
use alluvium_catalog::Table;
use alluvium_planner::plan::{Expr, Node, Plan, ScanOutput};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion_physical_plan::ExecutionPlan;
use datafusion_physical_plan::empty::EmptyExec;
use datafusion_physical_plan::projection::{ProjectionExec, ProjectionExpr};

use super::branches::Branches;
use super::paths::{document, path_field, path_of};
use super::{Output, Physical, Piece, Source, Translator, column, conjuncts, untranslated};
use crate::columns::bounds::are_of_nulls;
use crate::columns::forms::{common_form, usual_form};
use crate::columns::id::ColumnId;
use crate::columns::values::{BYTES, has_odd_times};
use crate::copies::copy::TableCopy;
use crate::copies::layout::refused;
use crate::operators::scan::{Input, Projection, ScanExec};

/// The columns that a scan reads.
struct Columns<'p> {
    table: &'p Table,
    output: &'p ScanOutput,
    ids: Vec<ColumnId>,
    /// The number of columns that the scan returns. Only the filter reads the others.
    kept: usize,
}

impl Columns<'_> {
    fn position(&self, index: usize) -> Result<usize> {
        self.output.columns.get(index).copied().ok_or_else(|| refused("the scan must return row identifiers"))
    }

    /// Rewrites the columns and `jsonb` paths in a filter as positions in `ids`, adding any that are missing from that
    /// list.
    fn add_filter(&mut self, expr: &mut Expr) -> Result<()> {
        let (index, path) = match (path_of(expr), &*expr) {
            (Some((index, path)), _) => (index, Some(path)),
            (None, Expr::Column { index, .. }) => (*index, None),
            (None, _) => {
                let mut outcome = Ok(());
                expr.for_each_child_mut(&mut |child| outcome = outcome.clone().and_then(|()| self.add_filter(child)));
                return outcome;
            }
        };
        let id = ColumnId { position: self.position(index)?, path };
        let index = self.ids.iter().position(|known| *known == id).unwrap_or_else(|| {
            self.ids.push(id);
            self.ids.len() - 1
        });
        *expr = Expr::Column { index, data_type: expr.data_type() };
        Ok(())
    }

    /// Returns the schema of the columns. `form` chooses the Arrow type from a column's position in `ids` and its SQL
    /// type.
    fn schema(&self, form: impl Fn(usize, alluvium_types::DataType) -> DataType) -> Result<SchemaRef> {
        let fields = self.ids.iter().enumerate().map(|(at, id)| {
            let read = &self.table.columns[id.position];
            let unknown = || refused(format!("the type of column {} requires the row engine", read.name));
            let form = form(at, id.type_in(self.table).ok_or_else(unknown)?.data_type);
            Ok(match &id.path {
                None => Field::new(&read.name, form, !read.has_no_nulls()),
                Some(path) => path_field(path, form),
            })
        });
        Ok(Arc::new(Schema::new(fields.collect::<Result<Vec<_>>>()?)))
    }
}

impl Translator<'_> {
    pub(super) fn scan(&mut self, plan: &Plan, wanted: &BTreeSet<usize>) -> Result<Branches> {
        let Node::SeqScan { table, output, filter } = &plan.node else { return Err(SqlError::internal("not a scan")) };
        let mut columns = Columns { table, output, ids: Vec::new(), kept: 0 };
        let mut outputs = vec![Output::Left; output.columns.len() + usize::from(output.with_key)];
        // For each wanted column, those that are read for it.
        let mut parts = Vec::new();
        for index in wanted.iter().copied() {
            let position = columns.position(index)?;
            let first = columns.ids.len();
            match self.documents.paths(plan, index) {
                None => columns.ids.push(position.into()),
                Some(paths) => {
                    columns.ids.extend(paths.iter().map(|path| ColumnId { position, path: Some(path.clone()) }))
                }
            }
            outputs[index] = Output::Column(parts.len());
            parts.push(first..columns.ids.len());
        }
        columns.kept = columns.ids.len();
        let mut filter = filter.clone();
        filter.iter_mut().try_for_each(|filter| columns.add_filter(filter))?;
        self.reads.push((table.clone(), columns.ids.clone()));
        let piece = |operator: Arc<dyn ExecutionPlan>| Piece { operator, outputs: outputs.clone() };
        let branches = match &self.source {
            Source::Nothing => {
                let schema = columns.schema(|_, of| usual_form(of))?;
                let filters = self.filters(filter.as_ref(), &schema)?;
                let kept = columns.ids[..columns.kept].iter().map(|id| table.columns[id.position].data_type);
                self.charge_scan(plan, table, &filters, kept);
                let kept = Schema::new(&schema.fields()[..columns.kept]);
                piece(Arc::new(EmptyExec::new(Arc::new(kept)).with_partitions(self.partitions))).into()
            }
            Source::Tables { tables, context, waits } => {
                let copy = tables.get(table, &columns.ids, context, *waits)?;
                let mut meter = Meter::of_scan(context.statement.interrupt(), AccessPath::of_table(table.oid));
                meter.counters[Counter::Returned] = copy.rows() as u64;
                self.scan_copy(&copy, &columns, filter.as_ref(), piece)?
            }
        };
        if columns.ids[..columns.kept].iter().all(|id| id.path.is_none()) {
            return Ok(branches);
        }
        self.in_each(branches, |_, Piece { operator, outputs }| {
            let schema = operator.schema();
            let projected = parts.iter().cloned().enumerate().map(|(at, part)| {
                let is_whole = columns.ids[part.start].path.is_none();
                let expr = if is_whole { column(&schema, part.start) } else { document(part, &schema) };
                ProjectionExpr { expr, alias: format!("s{at}") }
            });
            Ok(Piece {
                operator: Arc::new(ProjectionExec::try_new(projected, operator).map_err(untranslated)?),
                outputs,
            })
        })
    }

    fn scan_copy(
        &mut self,
        copy: &TableCopy,
        columns: &Columns<'_>,
        filter: Option<&Expr>,
        piece: impl Fn(Arc<dyn ExecutionPlan>) -> Piece,
    ) -> Result<Branches> {
        let places: Vec<usize> = columns.ids.iter().map(|id| copy.layout.place(id)).collect();
        let has_odd_times =
            copy.all().any(|masked| places.iter().any(|place| has_odd_times(&masked.segment.bounds[*place])));
        let mut input = self.with_odd_times(has_odd_times, |this| this.input(copy, columns, filter))?;
        let summarized = if self.wants_extremes { input.read_only_bounds() } else { 0 };
        let segments = copy.segments.len();
        let changed = copy.changed_rows();
        let name = &columns.table.name;
        let skipped = input.skipped;
        let bytes = input.bytes();
        self.seen
            .push(format!("{name}: {segments} segments, {skipped} skipped, {changed} changed rows, {bytes} bytes"));
        self.seen.extend((summarized > 0).then(|| format!("{summarized} answered by their bounds")));
        let partitions = self.partitions;
        let scan = |input| piece(Arc::new(ScanExec::new(input, partitions)));
        let ordinary = self.may_branch().then(|| input.take_ordinary(self.has_time_fields));
        let ordinary = ordinary.transpose().map_err(untranslated)?.flatten();
        let are_times_apart = ordinary.is_some() && self.has_time_fields;
        self.reads_odd_times |= has_odd_times && !are_times_apart;
        let Some((ordinary, forms)) = ordinary else { return Ok(scan(input).into()) };
        let schema = columns.schema(|at, _| forms[at].clone())?;
        let ordinary = ordinary.in_forms(&schema, self.filters(filter, &schema)?).map_err(untranslated)?;
        Ok(Branches {
            ordinary: scan(ordinary),
            odd: Some(scan(input)),
            has_odd_times: has_odd_times && are_times_apart,
        })
    }

    /// The terms of a filter whose columns are numbered as in `schema`.
    fn filters(&self, filter: Option<&Expr>, schema: &SchemaRef) -> Result<Vec<Physical>> {
        let outputs: Vec<Output> = (0..schema.fields().len()).map(Output::Column).collect();
        filter.into_iter().flat_map(conjuncts).map(|term| self.expr(term, &outputs, schema)).collect()
    }

    fn input(&self, copy: &TableCopy, columns: &Columns<'_>, filter: Option<&Expr>) -> Result<Input> {
        let bounds = |at: usize| {
            let place = copy.layout.place(&columns.ids[at]);
            let live = copy.all().filter(|masked| masked.live_rows > 0);
            live.map(move |masked| &masked.segment.bounds[place])
        };
        // Bytes have no bounds, so segments are skipped by the filters over the form that the others have.
        let narrow =
            columns.schema(|at, of| match bounds(at).find(|bounds| !bounds.is_empty() && !are_of_nulls(bounds)) {
                Some(bounds) => bounds.data_type().clone(),
                None => common_form(of, bounds(at)),
            })?;
        let filters = self.filters(filter, &narrow)?;
        let projection = Projection { columns: &columns.ids, kept: columns.kept };
        let input = Input::new(copy, projection, &narrow, filters, &self.widened);
        let input = input.map_err(untranslated)?;
        let read = columns.schema(|at, of| match common_form(of, bounds(at)) {
            BYTES => input.narrowest_form(at, of),
            form => form,
        })?;
        if read == narrow {
            Ok(input)
        } else {
            input.in_forms(&read, self.filters(filter, &read)?).map_err(untranslated)
        }
    }
}
