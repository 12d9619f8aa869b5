//! Geometries for the tests, and the seeded runner of their properties.

use std::f64::consts::TAU;

use proptest::{
    collection::vec,
    prelude::*,
    sample::select,
    strategy::Union,
    test_runner::{Config, RngAlgorithm, TestRng, TestRunner},
};

use super::{GeometryKind, GeometryTree, Vertex, WkbContent, WkbType};

/// Checks a property on the same `cases` values in each run.
#[track_caller]
pub(crate) fn for_each_case<S: Strategy>(cases: u32, values: S, property: impl Fn(S::Value)) {
    let config = Config {
        failure_persistence: None,
        ..Config::with_cases(cases)
    };
    let generator = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let checked = TestRunner::new_with_rng(config, generator).run(&values, |value| {
        property(value);
        Ok(())
    });
    checked.unwrap();
}

/// Returns a geometry without heights that has these lines or rings.
pub(crate) fn with_lines(base: WkbType, lines: &[Vec<[f64; 2]>]) -> GeometryTree {
    let vertex = |[x, y]: &[f64; 2]| [*x, *y, f64::NAN, f64::NAN];
    GeometryTree {
        kind: GeometryKind::flat(base),
        lines: Vec::from_iter(lines.iter().map(|line| line.iter().map(vertex).collect())),
        parts: Vec::new(),
    }
}

/// Returns a closed ring whose corners have these distances from a centre, at equal angles.
pub(crate) fn star([x, y]: [f64; 2], radii: &[f64]) -> Vec<[f64; 2]> {
    let corner = |at: usize| {
        let at = at % radii.len();
        let (sine, cosine) = (TAU * at as f64 / radii.len() as f64).sin_cos();
        [x + radii[at] * cosine, y + radii[at] * sine]
    };
    (0..=radii.len()).map(corner).collect()
}

/// Returns all lines and rings of a geometry.
pub(crate) fn lines_of(tree: &GeometryTree) -> Vec<&[Vertex]> {
    let own = tree.lines.iter().map(Vec::as_slice);
    own.chain(tree.parts.iter().flat_map(lines_of)).collect()
}

/// Gives geometries of each type and dimension, with coordinates that can be degrees.
pub(crate) fn any_geometry() -> impl Strategy<Value = GeometryTree> {
    let kinds = (select(&WkbType::ALL[..]), any::<bool>(), any::<bool>());
    kinds.prop_flat_map(|(base, has_heights, has_measures)| {
        let kind = GeometryKind {
            base,
            has_heights,
            has_measures,
        };
        geometry_of(kind, 2)
    })
}

/// Gives geometries of one type. Only `collections` more can be nested in it.
fn geometry_of(kind: GeometryKind, collections: u32) -> BoxedStrategy<GeometryTree> {
    let vertex = || [-80.0..80.0, -80.0..80.0, -9.0..9.0, -9.0..9.0];
    let ring = vec(vertex(), 3..6).prop_map(|mut ring: Vec<Vertex>| {
        ring.push(ring[0]);
        ring
    });
    let lines = match kind.base.content() {
        WkbContent::Position => vec(vec(vertex(), 1), 1).boxed(),
        WkbContent::Line => vec(vec(vertex(), 0..6), 1).boxed(),
        WkbContent::Rings => vec(ring, 0..3).boxed(),
        WkbContent::Parts => return geometry_with_parts(kind, collections),
    };
    let tree = move |lines| GeometryTree {
        lines,
        ..GeometryTree::empty(kind)
    };
    lines.prop_map(tree).boxed()
}

fn geometry_with_parts(kind: GeometryKind, collections: u32) -> BoxedStrategy<GeometryTree> {
    let fits = |part: &WkbType| {
        kind.base.admits(*part) && (collections > 0 || *part != WkbType::GeometryCollection)
    };
    let parts = WkbType::ALL.into_iter().filter(fits);
    let parts = parts.map(|part| geometry_of(kind.with_base(part), collections.saturating_sub(1)));
    let tree = move |parts| GeometryTree {
        parts,
        ..GeometryTree::empty(kind)
    };
    vec(Union::new(parts), 0..4).prop_map(tree).boxed()
}
