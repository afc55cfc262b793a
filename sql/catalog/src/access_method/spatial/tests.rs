//! Terms and the arithmetic of codes. `sql/tests/sessions/spatial_scans.rs` compares searches with scans of the table.

use alluvium_types::functions::EvalContext;
use alluvium_types::text;

use super::grid::ones;
use super::window::CodeWindow;
use super::*;

/// The expected bytes follow from `docs/internals/formats.md`.
#[test]
fn terms_keep_their_format() {
    let cases: [(&str, &str, &[u8]); 7] = [
        ("point", "(0,0)", &[4, 0, 0xc0, 0, 0, 0, 0, 0, 0, 0, 0, 0]),
        ("point", "(0.5,-0.5)", &[4, 8, 0x70, 0, 0, 0, 0, 0, 0, 0, 0, 0]),
        ("point", "(1,128)", &[4, 9, 0xe0, 0, 0x40, 0, 0, 0, 0, 0, 0, 0]),
        ("box", "(-128,0),(64,128)", &[5, 9, 0xe9, 0x40, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]),
        ("point", "(NaN,0)", &[0]),
        ("point", "(1e78,0)", &[0]),
        ("box", "(0,0),(1,Infinity)", &[0]),
    ];
    for (name, literal, bytes) in cases {
        let value = text::parse(literal, DataType::from_name(name).unwrap(), &EvalContext::detached()).unwrap();
        assert_eq!(term(&value).unwrap(), bytes, "{literal}");
    }
    assert_eq!([Grid::named(1, 0), Grid::named(8, 0), Grid::named(4, 41)], [None; 3]);
}

#[test]
fn codes_interleave_the_bits_of_their_steps() {
    for grid in (2..8).map(|kind| Grid::named(kind, 9).unwrap()) {
        let step = |dimension: usize| (0x5d_9e37_79b9_i64 * (2 * dimension as i64 + 1)) & grid.last_step();
        let code = grid.code(step);
        let dimensions = grid.dimensions();
        for bit in 0..grid.code_bits() as usize {
            assert_eq!(code >> bit & 1, (step(bit % dimensions) >> (bit / dimensions) & 1) as u128, "{grid:?} {bit}");
        }
        assert!((0..dimensions).all(|dimension| grid.step_in(code, dimension) == step(dimension)), "{grid:?}");
        assert_eq!(grid.code(|_| grid.last_step()), ones(grid.code_bits()));
    }
}

#[test]
fn a_scan_skips_to_the_next_code_in_its_window() {
    let grid = Grid::named(6, 9).unwrap();
    let low = [1, 2, 3];
    let high = [5, 2, 6];
    let window = CodeWindow::new(grid, [low, high].map(|corner| grid.code(|dimension| corner[dimension])));
    let is_inside = |code: &u128| (0..3).all(|at| (low[at]..=high[at]).contains(&grid.step_in(*code, at)));
    for code in 0..512 {
        assert_eq!(window.meets(code, code), is_inside(&code));
        assert_eq!(window.next_after(code), (code + 1..512).find(is_inside), "{code}");
    }
}
