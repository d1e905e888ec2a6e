//go:build tools

// Package prometheus pins the newest Prometheus.
package prometheus

import _ "github.com/prometheus/prometheus/cmd/prometheus"
