//! Operator classes of GIN, GiST and SP-GiST. These methods store an inverted index, and a class names the [`TermClass`] of a column.
//! The classes of vector indexes name a distance instead.

use std::sync::LazyLock;

use alluvium_types::functions::extensions::vector::Metric;
use alluvium_types::functions::extensions::{ClassEntries, EXTENSIONS};
use alluvium_types::{BaseType, Category, DataType};

use crate::terms::TermClass;
use crate::{Index, IndexMethod, Oid, Table};

/// The types that an operator class accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Input {
    /// This type, and those that have its representation.
    Base(BaseType),
    ArrayOf(BaseType),
    AnyArray,
    AnyRange,
    AnyMultirange,
}

/// A row of `pg_opclass` for an inverted or a vector index method.
#[derive(Debug)]
#[allow(missing_docs)]
pub struct OperatorClass {
    pub oid: Oid,
    /// The OID of the operator family, which has the same name as the class.
    pub family: Oid,
    pub name: String,
    pub method: IndexMethod,
    input: Input,
    pub is_default: bool,
    /// The extension that provides the operator class.
    pub extension: Option<&'static str>,
    /// How a value is split into index terms. A class with a metric has no terms, and ignores this field.
    pub terms: TermClass,
    /// The distance metric of an operator class of `hnsw` or `ivfflat`.
    pub metric: Option<Metric>,
}

/// The first OID for the operator classes of extensions. The OID of each class is followed by that of its family.
const FIRST_EXTENSION_OID: Oid = 10_700;

static CLASSES: LazyLock<Vec<OperatorClass>> = LazyLock::new(|| {
    use BaseType as B;
    use IndexMethod::{Gin, Gist, SpGist};
    use Input::*;
    use TermClass as T;
    let built_in = [
        (10_064, 2745, Gin, "array_ops", AnyArray, true, T::Array),
        (10_090, 4036, Gin, "jsonb_ops", Base(B::Jsonb), true, T::Jsonb),
        (10_091, 4037, Gin, "jsonb_path_ops", Base(B::Jsonb), false, T::JsonbPath),
        (10_073, 3659, Gin, "tsvector_ops", Base(B::Tsvector), true, T::Lexemes),
        (10_072, 3655, Gist, "tsvector_ops", Base(B::Tsvector), true, T::Lexemes),
        (10_075, 3702, Gist, "tsquery_ops", Base(B::Tsquery), true, T::Operands),
        (10_078, 3919, Gist, "range_ops", AnyRange, true, T::Range),
        (10_082, 6158, Gist, "multirange_ops", AnyMultirange, true, T::Range),
        (10_017, 3550, Gist, "inet_ops", Base(B::Inet), false, T::Network),
        (10_060, 2593, Gist, "box_ops", Base(B::Box), true, T::Extent),
        (10_061, 1029, Gist, "point_ops", Base(B::Point), true, T::Extent),
        (10_062, 2594, Gist, "poly_ops", Base(B::Polygon), true, T::Extent),
        (10_063, 2595, Gist, "circle_ops", Base(B::Circle), true, T::Extent),
        (10_018, 3794, SpGist, "inet_ops", Base(B::Inet), true, T::Network),
        (10_079, 3474, SpGist, "range_ops", AnyRange, true, T::Range),
        (10_083, 5000, SpGist, "box_ops", Base(B::Box), true, T::Extent),
        (10_084, 4015, SpGist, "quad_point_ops", Base(B::Point), true, T::Extent),
        (10_085, 4016, SpGist, "kd_point_ops", Base(B::Point), false, T::Extent),
        (10_086, 4017, SpGist, "text_ops", Base(B::Text), true, T::Scalar),
        (10_087, 5008, SpGist, "poly_ops", Base(B::Polygon), true, T::Extent),
    ];
    let mut all = Vec::from(built_in.map(|(oid, family, method, name, input, is_default, terms)| OperatorClass {
        oid,
        family,
        name: name.to_owned(),
        method,
        input,
        is_default,
        extension: None,
        terms,
        metric: None,
    }));
    for extension in EXTENSIONS {
        for class in extension.operator_classes {
            let terms = match class.entries {
                ClassEntries::Ordered => continue,
                ClassEntries::Scalar | ClassEntries::Vector(_) => T::Scalar,
                ClassEntries::Elements => T::Array,
                ClassEntries::Trigrams => T::Trigrams,
                ClassEntries::Keys => T::Jsonb,
                ClassEntries::Path => T::Path,
                ClassEntries::Extent => T::Extent,
            };
            let metric = if let ClassEntries::Vector(metric) = class.entries { Some(metric) } else { None };
            let method = IndexMethod::ALL.into_iter().find(|method| method.name() == class.method);
            let method = method.expect("an operator class of an extension names its access method");
            let input = if class.input.array { ArrayOf(class.input.base) } else { Base(class.input.base) };
            let oid = FIRST_EXTENSION_OID + 2 * all.len() as Oid;
            let is_default = class.is_default;
            let name = class.name.to_owned();
            let extension = Some(extension.name);
            all.push(OperatorClass { oid, family: oid + 1, name, method, input, is_default, extension, terms, metric });
        }
    }
    all
});

impl OperatorClass {
    /// Returns all operator classes.
    pub fn all() -> &'static [Self] {
        &CLASSES
    }

    /// Looks up an operator class of an access method by name.
    pub fn named(method: IndexMethod, name: &str) -> Option<&'static Self> {
        CLASSES.iter().find(|class| class.method == method && class.name == name)
    }

    /// Returns the default operator class of a type.
    pub fn default_for(method: IndexMethod, data_type: DataType) -> Option<&'static Self> {
        let fitting =
            CLASSES.iter().filter(|class| class.method == method && class.is_default && class.accepts(data_type));
        fitting.min_by_key(|class| class.input != Input::Base(data_type.base))
    }

    /// Returns the operator class of a column of an index. Returns `None` unless the index is inverted.
    pub fn of_column(index: &Index, table: &Table, at: usize) -> Option<&'static Self> {
        match index.classes.iter().find(|(of, _)| *of == at) {
            _ if index.is_by_value() || index.is_prefix(at) => None,
            Some((_, name)) => Self::named(index.method, name),
            None => Self::default_for(index.method, index.data_type(table, &index.columns[at])),
        }
    }

    /// Returns whether the operator class can index a type.
    pub fn accepts(&self, data_type: DataType) -> bool {
        use BaseType::{Cidr, Citext, Inet, Text, Varchar};
        let DataType { base, array, .. } = data_type;
        let is_multirange = base.info().name.ends_with("multirange");
        match self.input {
            Input::Base(BaseType::Bit) if self.metric.is_some() => {
                !array && matches!(base, BaseType::Bit | BaseType::Varbit)
            }
            Input::Base(own) => {
                !array && (own == base || matches!((own, base), (Text, Varchar | Citext) | (Inet, Cidr)))
            }
            Input::ArrayOf(own) => array && own == base,
            Input::AnyArray => array,
            Input::AnyRange => data_type.category() == Category::Range && !is_multirange,
            Input::AnyMultirange => data_type.category() == Category::Range && is_multirange,
        }
    }

    /// Returns the value of `pg_opclass.opcintype`.
    pub fn input_oid(&self) -> Oid {
        match self.input {
            Input::Base(BaseType::Enum) => BaseType::AnyEnum as Oid,
            Input::Base(base) => base as Oid,
            Input::ArrayOf(base) => base.info().array_oid,
            Input::AnyArray => BaseType::AnyArray as Oid,
            Input::AnyRange => 3831,
            Input::AnyMultirange => 4537,
        }
    }

    /// Returns the commutative operators of the class's family, which an exclusion constraint may use.
    pub fn exclusion_operators(&self) -> &'static [&'static str] {
        match self.terms {
            TermClass::Range => &["&&", "=", "-|-"],
            TermClass::Network => &["&&", "=", "<>"],
            TermClass::Extent if self.input == Input::Base(BaseType::Point) => &["~="],
            TermClass::Extent if self.input == Input::Base(BaseType::Cube) => &["&&", "="],
            TermClass::Extent if self.input == Input::Base(BaseType::Geography) => &["&&"],
            TermClass::Extent => &["&&", "~="],
            TermClass::Array => &["&&", "="],
            TermClass::Scalar => &["=", "<>"],
            TermClass::Path | TermClass::Trigrams => &["="],
            _ => &[],
        }
    }
}
