// Package cores tests clusters of whole stores in one process, with failing nodes, drives, clocks and networks.
package cores
