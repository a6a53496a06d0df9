package minioapi

import "time"

// Store describes the store for mc admin info.
type Store struct {
	ID    string
	Ready bool
	Nodes []Node

	Buckets, Objects, NoncurrentVersions, DeleteMarkers, Bytes int64
}

// Node is one node of a Store.
type Node struct {
	Name, Version string
	Online        bool
	Started       time.Time // zero if it is unknown
	Drives        []Drive
}

// Drive is one drive of a Node.
type Drive struct {
	ID, Path              string
	Online                bool
	Index                 int // among all drives of the store
	BytesTotal, BytesFree int64
}

type jsonObject = map[string]any

// serverInfo describes the store as one pool with one set of drives, because mc expects that structure.
func serverInfo(c *Call) (any, error) {
	if err := c.authorizeForOwner(c.h.cfg.Owner, resource{arn: storeARN}, "cairn:GetStatus"); err != nil {
		return nil, err
	}
	store, err := c.h.cfg.Describe(c.ctx)
	if err != nil {
		return nil, err
	}
	network := map[string]string{}
	for _, n := range store.Nodes {
		network[n.Name] = formatStatus(!n.Online, "online", "offline")
	}
	var servers []jsonObject
	online, total := 0, 0
	for _, n := range store.Nodes {
		var drives []jsonObject
		for _, d := range n.Drives {
			total++
			if d.Online {
				online++
			}
			drives = append(drives, jsonObject{
				"endpoint": d.Path, "path": d.Path, "uuid": d.ID, "state": formatStatus(!d.Online, "ok", "offline"),
				"pool_index": 0, "set_index": 0, "disk_index": d.Index,
				"totalspace": d.BytesTotal, "usedspace": d.BytesTotal - d.BytesFree, "availspace": d.BytesFree,
			})
		}
		server := jsonObject{
			"endpoint": n.Name, "state": network[n.Name], "version": "cairn " + n.Version, "network": network, "drives": drives,
			"poolNumber": 1, "poolNumbers": []int{1},
		}
		if !n.Started.IsZero() {
			server["uptime"] = max(0, int64(c.h.cfg.Identities.Now().Sub(n.Started).Seconds()))
		}
		servers = append(servers, server)
	}
	return jsonObject{
		"mode": formatStatus(!store.Ready, "online", "offline"), "deploymentID": store.ID, "servers": servers,
		"buckets": jsonObject{"count": store.Buckets}, "objects": jsonObject{"count": store.Objects},
		"usage":    jsonObject{"size": store.Bytes},
		"versions": jsonObject{"count": store.NoncurrentVersions}, "deletemarkers": jsonObject{"count": store.DeleteMarkers},
		"backend": jsonObject{
			"backendType": "Erasure", "onlineDisks": online, "offlineDisks": total - online,
			"totalSets": []int{1}, "totalDrivesPerSet": []int{total},
		},
	}, nil
}
