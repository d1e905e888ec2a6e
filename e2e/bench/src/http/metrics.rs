//! Prometheus metrics of Flower and etcd.

use anyhow::{Context, Result};
use http::Method;

/// One scrape.
pub struct Metrics(String);

impl Metrics {
    /// Reads `/metrics`.
    pub async fn scrape(port: u16) -> Result<Self> {
        let body = super::once(port, Method::GET, "/metrics", String::new()).await?;
        Ok(Self(String::from_utf8(body.into())?))
    }

    /// The sum of a metric's series, or one series if `name` includes its labels.
    pub fn get(&self, name: &str) -> Result<f64> {
        self.0
            .lines()
            .filter_map(|line| line.strip_prefix(name))
            .filter(|rest| rest.starts_with([' ', '{']))
            .filter_map(|rest| rest.rsplit(' ').next()?.parse::<f64>().ok())
            .reduce(|sum, value| sum + value)
            .with_context(|| format!("the server does not report the metric {name}"))
    }
}

#[cfg(test)]
mod tests {
    use super::Metrics;

    #[test]
    fn series_are_summed_and_a_missing_metric_is_an_error() {
        let metrics = Metrics("# TYPE a counter\na{f=\"x\"} 1\na{f=\"y\"} 2e1\na_sum 7\n".into());
        assert_eq!(metrics.get("a").unwrap(), 21.0);
        assert_eq!(metrics.get("a{f=\"y\"}").unwrap(), 20.0);
        assert!(metrics.get("a_s").is_err());
    }
}
