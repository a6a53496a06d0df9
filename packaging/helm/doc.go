// Package helm tests the chart in the directory cairn, and generates ../kubernetes/cairn.yaml from it:
//
//	go test ./helm -update
//
// Only tests import Helm, and only its loader, template engine and linter. make dist does not compile it.
package helm
