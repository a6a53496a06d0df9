// Package dist installs what make dist makes as people do: the package on a clean Debian with systemd, and the
// manifests for Kubernetes with the image, each pod a container. It needs Docker and mmdebstrap. All of it is in its
// tests, behind the build tag dist: make install-test. make kubernetes installs the chart on a real Kubernetes.
package dist
