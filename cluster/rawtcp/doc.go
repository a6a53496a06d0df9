// Package rawtcp reads and writes TCP connections without announcing the system calls to Go's
// scheduler.
//
// Go's sockets never block in the kernel, but the runtime treats each call as if it could. It wakes
// its monitor thread, which then polls every 20 µs and hands the processors of longer calls to
// other threads. That is up to a tenth of a node's CPU time. Waiting for a socket, deadlines and
// errors work as in package net.
//
// The package has an effect only on Linux, and not with the race detector, which learns the order
// of goroutines from the usual calls.
package rawtcp
