//! The functions and operators of the extension. One implementation serves all types that a name takes.

use alluvium_base::error::Result;

use super::aggregates::Mean;
use super::casts::{self, DOUBLES, INTEGERS, NUMERICS, REALS};
use super::dense::{Dense, Precision};
use super::distance::{Metric, inner_product, squared_distance};
use super::errors::{check_same_dimensions, result_out_of_range};
use super::sparse::Sparse;
use super::{HALF, SINGLE, SPARSE};
use crate::functions::framework::define::{int4, scalar, unexpected};
use crate::functions::{ScalarFunction, ValueContext};
use crate::{BitString, DataType as T, Datum};

/// Defines a function of two values of a type that gives a number.
macro_rules! measure {
    ($name:expr, $of:expr, $measure:expr) => {
        scalar($name, &[$of; 2], T::FLOAT8, |_, args| $measure(&args[0], &args[1]).map(Datum::Float8))
    };
}

/// Defines the function and the operator of a metric.
macro_rules! metric {
    ($name:expr, $of:expr, $metric:ident) => {
        &[
            measure!($name, $of, |a, b| Metric::$metric.distance(a, b)),
            measure!(Metric::$metric.symbol(), $of, |a, b| Metric::$metric.distance(a, b)).infix(),
        ]
    };
}

/// Defines the function of a cast. It takes the value, the modifier of the result, and whether the cast is explicit.
macro_rules! cast {
    ($name:expr, $from:expr, $to:expr, $convert:expr) => {
        scalar($name, &[$from, T::INT4, T::BOOL], $to, |_, args| {
            crate::cast::apply_modifier($convert(&args[0])?, $to.with_modifier(int4(&args[1])?), true)
        })
    };
}

/// Defines the functions that `vector`, `halfvec` and `sparsevec` all have.
macro_rules! common {
    ($name:literal, $of:expr, $norm:literal, $convert:expr) => {
        &[
            measure!("inner_product", $of, inner_product),
            measure!(concat!($name, "_l2_squared_distance"), $of, squared_distance),
            scalar($norm, &[$of], T::FLOAT8, |_, args| norm(&args[0]).map(Datum::Float8)),
            scalar("l2_normalize", &[$of], $of, normalize),
            scalar(concat!($name, "_cmp"), &[$of; 2], T::INT4, |_, args| {
                Ok(Datum::Int4(args[0].compare(&args[1]) as i32))
            }),
            scalar(concat!($name, "_send"), &[$of], T::BYTEA, send),
            cast!($name, $of, $of, unchanged),
            cast!(concat!("array_to_", $name), INTEGERS, $of, $convert),
            cast!(concat!("array_to_", $name), REALS, $of, $convert),
            cast!(concat!("array_to_", $name), DOUBLES, $of, $convert),
            cast!(concat!("array_to_", $name), NUMERICS, $of, $convert),
        ]
    };
}

/// Defines the functions that `vector` and `halfvec` have.
macro_rules! dense {
    ($name:literal, $of:expr, $precision:expr) => {
        &[
            scalar("+", &[$of; 2], $of, |_, args| elementwise(&args[0], &args[1], |a, b| a + b)).infix(),
            scalar("-", &[$of; 2], $of, |_, args| elementwise(&args[0], &args[1], |a, b| a - b)).infix(),
            scalar("*", &[$of; 2], $of, multiply).infix(),
            scalar("||", &[$of; 2], $of, concatenate).infix(),
            scalar("vector_dims", &[$of], T::INT4, |_, args| Ok(Datum::Int4(Dense::of(&args[0])?.dimensions() as i32))),
            scalar("binary_quantize", &[$of], T::BIT, quantize),
            scalar("subvector", &[$of, T::INT4, T::INT4], $of, subvector),
            measure!(concat!($name, "_spherical_distance"), $of, spherical_distance),
            cast!(concat!($name, "_to_float4"), $of, REALS, casts::to_reals),
            scalar(concat!($name, "_accum"), &[DOUBLES, $of], DOUBLES, |_, args| {
                let mut mean = Mean::of_array($precision, &args[0], concat!($name, "_accum"))?;
                mean.add(&args[1]).and_then(|()| mean.to_array())
            }),
            scalar(concat!($name, "_combine"), &[DOUBLES; 2], DOUBLES, |_, args| {
                let state = |array| Mean::of_array(Precision::Single, array, "vector_combine");
                let mut mean = state(&args[0])?;
                mean.merge(state(&args[1])?).and_then(|()| mean.to_array())
            }),
            scalar(concat!($name, "_avg"), &[DOUBLES], $of, |_, args| {
                Mean::of_array($precision, &args[0], concat!($name, "_avg"))?.result()
            }),
        ]
    };
}

pub(super) static GROUPS: &[&[ScalarFunction]] = &[
    metric!("l2_distance", SINGLE, L2),
    metric!("l2_distance", HALF, L2),
    metric!("l2_distance", SPARSE, L2),
    metric!("vector_negative_inner_product", SINGLE, InnerProduct),
    metric!("halfvec_negative_inner_product", HALF, InnerProduct),
    metric!("sparsevec_negative_inner_product", SPARSE, InnerProduct),
    metric!("cosine_distance", SINGLE, Cosine),
    metric!("cosine_distance", HALF, Cosine),
    metric!("cosine_distance", SPARSE, Cosine),
    metric!("l1_distance", SINGLE, L1),
    metric!("l1_distance", HALF, L1),
    metric!("l1_distance", SPARSE, L1),
    metric!("hamming_distance", T::BIT, Hamming),
    metric!("jaccard_distance", T::BIT, Jaccard),
    common!("vector", SINGLE, "vector_norm", casts::to_vector),
    common!("halfvec", HALF, "l2_norm", casts::to_halfvec),
    common!("sparsevec", SPARSE, "l2_norm", casts::to_sparsevec),
    dense!("vector", SINGLE, Precision::Single),
    dense!("halfvec", HALF, Precision::Half),
    &[
        cast!("vector_to_halfvec", SINGLE, HALF, casts::to_halfvec),
        cast!("vector_to_sparsevec", SINGLE, SPARSE, casts::to_sparsevec),
        cast!("halfvec_to_vector", HALF, SINGLE, casts::to_vector),
        cast!("halfvec_to_sparsevec", HALF, SPARSE, casts::to_sparsevec),
        cast!("sparsevec_to_vector", SPARSE, SINGLE, casts::to_vector),
        cast!("sparsevec_to_halfvec", SPARSE, HALF, casts::to_halfvec),
    ],
];

fn unchanged(value: &Datum) -> Result<Datum> {
    Ok(value.clone())
}

fn send(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let Datum::Extension(value) = &args[0] else { return Err(unexpected(&args[0])) };
    let mut message = Vec::new();
    (value.of.send)(&value.bytes, &mut message);
    Ok(Datum::Bytea(message.into()))
}

/// The angle between two unit vectors, in half turns.
fn spherical_distance(a: &Datum, b: &Datum) -> Result<f64> {
    Ok(inner_product(a, b)?.clamp(-1.0, 1.0).acos() / std::f64::consts::PI)
}

/// The Euclidean norm, summed in double precision.
fn norm(value: &Datum) -> Result<f64> {
    let square = |element: f32| f64::from(element) * f64::from(element);
    let sum = match Sparse::of(value) {
        Some(sparse) => sparse.elements().fold(0.0, |sum, (_, element)| sum + square(element)),
        None => Dense::of(value)?.elements().fold(0.0, |sum, element| sum + square(element)),
    };
    Ok(sum.sqrt())
}

fn normalize(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let norm = norm(&args[0])?;
    let scale = |element: f32| if norm > 0.0 { (f64::from(element) / norm) as f32 } else { 0.0 };
    if let Some(sparse) = Sparse::of(&args[0]) {
        return Sparse::datum(sparse.dimensions(), sparse.elements().map(|(at, element)| (at, scale(element))));
    }
    let dense = Dense::of(&args[0])?;
    dense.precision.datum(&dense.elements().map(scale).collect::<Vec<_>>())
}

/// Returns an operation on each pair of elements. Fails with 22000 for different dimensions, 22003 for a result beyond
/// the range.
pub(super) fn elementwise(a: &Datum, b: &Datum, operation: impl Fn(f32, f32) -> f32) -> Result<Datum> {
    let a = Dense::of(a)?;
    let b = Dense::of(b)?;
    let precision = a.precision;
    check_same_dimensions(precision.name(), a.dimensions(), b.dimensions())?;
    let results: Vec<f32> = a.elements().zip(b.elements()).map(|(a, b)| precision.round(operation(a, b))).collect();
    if results.iter().any(|result| result.is_infinite()) {
        return Err(result_out_of_range("overflow"));
    }
    precision.datum(&results)
}

fn multiply(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let product = elementwise(&args[0], &args[1], |a, b| a * b)?;
    let factors = Dense::of(&args[0])?.elements().zip(Dense::of(&args[1])?.elements());
    if factors.zip(Dense::of(&product)?.elements()).any(|((a, b), product)| product == 0.0 && a != 0.0 && b != 0.0) {
        return Err(result_out_of_range("underflow"));
    }
    Ok(product)
}

fn concatenate(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let first = Dense::of(&args[0])?;
    let mut elements = first.to_vec();
    Dense::of(&args[1])?.append_to(&mut elements);
    first.precision.datum(&elements)
}

fn quantize(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    Ok(Datum::Bits(BitString::from_bits(Dense::of(&args[0])?.elements().map(|element| element > 0.0)).into()))
}

/// Returns the vector's elements that lie within the requested range of positions. Fails with 22000 if there are none.
fn subvector(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let whole = Dense::of(&args[0])?;
    let start = i64::from(int4(&args[1])?) - 1;
    let count = i64::from(int4(&args[2])?);
    let end = (start + count).min(whole.dimensions() as i64);
    let start = start.max(0);
    let count = whole.precision.check_dimensions(end - start)?;
    whole.precision.datum(&whole.elements().skip(start as usize).take(count).collect::<Vec<_>>())
}
