//! Sizes of synthetic bodies.

/// Sizes of bodies: most are small, and a few large ones hold most of the bytes.
///
/// The defaults follow 7,880 real geometries: 250 countries, the regions of the world and the
/// counties of the USA. Their median is 3.9 kB, and 1.3% are larger than 256 KiB. These have 72% of
/// all bytes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SizeMix {
    /// Median size, in bytes. Default: 3,900.
    pub median_bytes: u64,
    /// Share of bodies above 256 KiB, from 0 to 1. Default: 0.013.
    pub large_share: f64,
    /// Largest size, in bytes. Default: 30,000,000.
    pub largest_bytes: u64,
}

/// Size at which the tail begins, in bytes.
const LARGE_BYTES: f64 = 262_144.0;

/// Spread of the small sizes: standard deviation of their logarithm.
const SPREAD: f64 = 1.2;

/// Exponent of the tail, which has a Pareto distribution. With 0.85, its mean is 1.6 MB.
const TAIL: f64 = 0.85;

/// Smallest size: a feature with four vertices.
const SMALLEST_BYTES: f64 = 200.0;

impl Default for SizeMix {
    fn default() -> Self {
        Self {
            median_bytes: 3_900,
            large_share: 0.013,
            largest_bytes: 30_000_000,
        }
    }
}

impl SizeMix {
    /// Draws a size, in bytes.
    pub(crate) fn draw(&self, random: &mut fastrand::Rng) -> usize {
        let largest = (self.largest_bytes as f64).max(SMALLEST_BYTES);
        let size = if random.f64() < self.large_share && largest > LARGE_BYTES {
            // Inverse of the distribution function, cut at the largest size.
            let cut = 1.0 - (LARGE_BYTES / largest).powf(TAIL);
            LARGE_BYTES / (1.0 - random.f64() * cut).powf(1.0 / TAIL)
        } else {
            let size = self.median_bytes as f64 * (SPREAD * normal(random)).exp();
            size.min(LARGE_BYTES)
        };
        size.clamp(SMALLEST_BYTES, largest) as usize
    }
}

/// Draws a number with the standard normal distribution, by the method of Box and Muller.
fn normal(random: &mut fastrand::Rng) -> f64 {
    let radius = (-2.0 * (1.0 - random.f64()).ln()).sqrt();
    radius * (random.f64() * std::f64::consts::TAU).cos()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_sizes_are_like_those_of_real_geometries() {
        let mut random = fastrand::Rng::with_seed(7);
        let mut sizes: Vec<usize> = (0..200_000)
            .map(|_| SizeMix::default().draw(&mut random))
            .collect();
        sizes.sort_unstable();

        let total: usize = sizes.iter().sum();
        let large = &sizes[sizes.partition_point(|size| *size <= 262_144)..];
        let large_bytes = large.iter().sum::<usize>() as f64 / total as f64;
        let median = sizes[100_000];
        let high = sizes[198_000];
        assert!((3_700..4_100).contains(&median), "{median}");
        assert!((280_000..420_000).contains(&high), "{high}");
        assert!((0.65..0.80).contains(&large_bytes), "{large_bytes}");
    }
}
