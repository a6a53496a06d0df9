// Package repairadapter connects the workers of storage/repair and storage/repair/garbage with the cluster, which they
// may not import. It implements their interfaces: [Meta] with the metadata, [Cluster] with the controller, and [Planner]
// with the decisions of package plan.
package repairadapter
