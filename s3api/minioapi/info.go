package minioapi

import (
	"slices"

	"cairn/server/status"
)

type jsonObject = map[string]any

// serverInfo describes the store as one pool with one set of drives, because mc expects that structure.
func serverInfo(c *Call) (any, error) {
	if err := c.authorizeForOwner(c.h.cfg.Owner, resource{arn: storeARN}, "cairn:GetStatus"); err != nil {
		return nil, err
	}
	st, err := c.h.cfg.Status(c.ctx)
	if err != nil {
		return nil, err
	}
	nodes := st.Nodes
	if len(nodes) == 0 {
		nodes = []status.Node{{Name: st.Node, State: "active", Version: st.Version}}
	}
	network := map[string]string{}
	for _, n := range nodes {
		network[n.Name] = formatStatus(n.State != "active" || n.Silent, "online", "offline")
	}
	all := slices.DeleteFunc(slices.Clone(st.Drives), func(d status.Drive) bool { return d.State == "removed" || d.Retired })
	var servers []jsonObject
	online := 0
	for _, n := range nodes {
		var drives []jsonObject
		for i, d := range all {
			if d.Node != n.Name && len(st.Nodes) > 0 {
				continue
			}
			if d.State == "active" {
				online++
			}
			drives = append(drives, jsonObject{
				"endpoint": d.Path, "path": d.Path, "uuid": d.ID, "state": formatStatus(d.State != "active", "ok", "offline"), "pool_index": 0, "set_index": 0, "disk_index": i,
				"totalspace": d.BytesTotal, "usedspace": d.BytesTotal - d.BytesFree, "availspace": d.BytesFree,
			})
		}
		server := jsonObject{"endpoint": n.Name, "state": network[n.Name], "version": "cairn " + n.Version, "network": network, "drives": drives, "poolNumber": 1, "poolNumbers": []int{1}}
		if n.Name == st.Node { // the status does not contain the start of other nodes
			server["uptime"] = max(0, int64(c.h.cfg.Identities.Now().Sub(st.Started).Seconds()))
		}
		servers = append(servers, server)
	}
	var versions, markers int64
	for _, class := range st.Usage.Classes {
		versions, markers = versions+class.Versions, markers+class.Markers
	}
	return jsonObject{
		"mode": formatStatus(!st.Ready, "online", "offline"), "deploymentID": st.StoreID, "servers": servers,
		"buckets": jsonObject{"count": st.Usage.Buckets}, "objects": jsonObject{"count": st.Usage.Objects},
		"usage":    jsonObject{"size": st.Usage.Bytes},
		"versions": jsonObject{"count": versions}, "deletemarkers": jsonObject{"count": markers},
		"backend": jsonObject{"backendType": "Erasure", "onlineDisks": online, "offlineDisks": len(all) - online, "totalSets": []int{1}, "totalDrivesPerSet": []int{len(all)}},
	}, nil
}
