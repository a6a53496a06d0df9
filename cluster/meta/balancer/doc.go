// Package balancer distributes the load of object metadata over the nodes. It splits busy ranges, moves their leaders
// and voters, and merges ranges whose load is gone. It also spreads large ranges over the drives.
//
// Every node counts the requests to the ranges that it leads and samples their keys (Meter). The leader of the system
// group collects the rates once per period, asks package plan what to do, and sends each step to the range's leader.
// Keys never leave that node: it chooses the key of a split itself.
//
// One node decides for all, because nodes that decide alone would all move their load to the same idle node. It decides
// only when every range has been measured for two periods with its present bounds and leader. So each decision sees the
// effects of the previous one, and a burst within one period causes nothing.
//
// Distance takes precedence over load. Each leader compares the voters of its groups by their round trips to the
// clients and to a majority (distance.go), and reports the nodes that load must avoid.
//
// The package stores nothing, and safety never depends on it: every step is an operation that may happen at any time.
// A new leader of the system group only starts the waiting times again.
package balancer
