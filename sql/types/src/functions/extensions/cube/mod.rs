//! The extension `cube`: points and boxes in up to 100 dimensions.

mod functions;
#[cfg(test)]
mod tests;
mod text;
mod value;

pub(crate) use self::value::Cube;
use super::{AvailableExtension, ClassDefinition, ClassEntries, Oids};
use crate::extension::{ExtensionType, Order};
use crate::functions::{ScalarFunction, comparisons};
use crate::{BaseType, DataType, TypeInfo};

const TYPE: DataType = DataType::new(BaseType::Cube);

static COMPARISONS: &[ScalarFunction] = &comparisons(&[TYPE; 2]);

/// The extension `cube`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    types: &[BaseType::Cube],
    functions: &[COMPARISONS, functions::FUNCTIONS],
    operator_classes: &[
        ClassDefinition::new("btree", "cube_ops", TYPE, ClassEntries::Ordered),
        ClassDefinition::new("gist", "gist_cube_ops", TYPE, ClassEntries::Extent),
    ],
    oids: Oids {
        functions: "
            cube 15504(float8) 15505(float8,float8) 15506(_float8) 15507(_float8,_float8) 15508(cube,float8)
                15509(cube,float8,float8)
            cube_cmp 15510(cube,cube)
            cube_dim 15511(cube)
            cube_enlarge 15512(cube,float8,int4)
            cube_inter 15513(cube,cube)
            cube_is_point 15514(cube)
            cube_ll_coord 15515(cube,int4)
            cube_size 15516(cube)
            cube_subset 15517(cube,_int4)
            cube_union 15518(cube,cube)
            cube_ur_coord 15519(cube,int4)",
        operators: "
            && 15520/15521:cube_overlap(cube,cube)
            -> 15522/15523:cube_coord(cube,int4)
            < 15524/15525:cube_lt(cube,cube)
            <#> 15526/15527:distance_taxicab(cube,cube)
            <-> 15528/15529:cube_distance(cube,cube)
            <= 15530/15531:cube_le(cube,cube)
            <=> 15532/15533:distance_chebyshev(cube,cube)
            <> 15534/15535:cube_ne(cube,cube)
            <@ 15536/15537:cube_contained(cube,cube)
            = 15538/15539:cube_eq(cube,cube)
            > 15540/15541:cube_gt(cube,cube)
            >= 15542/15543:cube_ge(cube,cube)
            @> 15544/15545:cube_contains(cube,cube)
            ~> 15546/15547:cube_coord_llur(cube,int4)",
        types: "cube cube_in 15500 15501 15502 15503",
    },
    ..AvailableExtension::new("cube", "1.5", "data type for multidimensional cubes")
};

/// The type `cube`.
pub(crate) static CUBE: ExtensionType = ExtensionType {
    info: TypeInfo::variable(BaseType::Cube, "cube", 15_121),
    input: |text, _| text::parse(text).map(|cube| cube.encode()),
    output: |bytes, context, out| {
        if let Some(cube) = Cube::decode(bytes) {
            text::format(&cube, context.formats.now().extra_float_digits, out);
        }
    },
    receive: |message| {
        Ok(Cube::decode(message).map(|cube| if cube.is_point { cube } else { Cube::between(cube.axes) }.encode()))
    },
    send: |bytes, out| out.extend_from_slice(bytes),
    order: Order {
        compare: |a, b| key(a).cmp(&key(b)),
        hash: |bytes, state| state.write(&key(bytes)),
        put_key: |bytes, out| out.extend(key(bytes)),
        take_key: |reader| Cube::of_key(reader).map(|cube| cube.encode()),
        key_is_exact: false,
    },
    modifier: None,
    casts: &[],
    functions: &[],
};

/// Returns the sort key of a stored cube. A malformed cube sorts like a cube without dimensions.
fn key(bytes: &[u8]) -> Vec<u8> {
    Cube::decode(bytes).unwrap_or_else(|| Cube::point([])).key()
}
