// Package sites tests replication between whole clusters, which run in one process on simulated disks and networks.
package sites
