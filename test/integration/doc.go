// Package integration tests whole stores in one process, mostly with simulated time, disks and network.
package integration
