//go:build tools

// Package helm pins the program that installs the charts.
package helm

import _ "helm.sh/helm/v4/cmd/helm"
