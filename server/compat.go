package server

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"cairn/s3api"
	"cairn/s3api/minio/minioapi"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage/base/retry"
)

// minio returns the settings of --compat minio, or nil without it. console is nil if there is no console.
func (s *Server) minio(console net.Listener) *s3api.MinIO {
	if s.cfg.Compat != config.CompatMinIO {
		return nil
	}
	m := &s3api.MinIO{Origins: s.cfg.DefaultOrigins(), Ready: s.probeReady, MayStop: s.maintenanceCheck()}
	owner := config.AccountID(config.RootName)
	m.Admin = minioapi.New(minioapi.Config{
		Identities: s.core.Identities, AccessKey: s.finder.AccessKeyOf, Owner: owner, Describe: s.describeForMinIO, Logger: s.env.Logger,
		Quotas:       s.core.Limits(),
		ListBytesMax: s.memory.Usable / 48, // a response takes about five times as much while it is built
	})
	switch {
	case s.cfg.CompatConsoleURL != "":
		m.Console = func(string) string { return s.cfg.CompatConsoleURL }
	case console != nil:
		m.Console = func(host string) string { return s.consoleURL(console, host) }
	}
	return m
}

// describeForMinIO returns the part of the status that mc admin info shows.
func (s *Server) describeForMinIO(ctx context.Context) (minioapi.Store, error) {
	st, err := s.Status(ctx)
	if err != nil {
		return minioapi.Store{}, err
	}
	store := minioapi.Store{ID: st.StoreID, Ready: st.Ready, Buckets: st.Usage.Buckets, Objects: st.Usage.Objects, Bytes: st.Usage.Bytes}
	for _, class := range st.Usage.Classes {
		store.NoncurrentVersions += class.Versions
		store.DeleteMarkers += class.Markers
	}
	nodes := st.Nodes
	if len(nodes) == 0 {
		nodes = []status.Node{{Name: st.Node, State: "active", Version: st.Version}}
	}
	drives := slices.DeleteFunc(slices.Clone(st.Drives), func(d status.Drive) bool { return d.State == "removed" || d.Retired })
	for _, n := range nodes {
		node := minioapi.Node{Name: n.Name, Version: n.Version, Online: n.State == "active" && !n.Silent}
		if n.Name == st.Node { // the status does not contain the start of other nodes
			node.Started = st.Started
		}
		for i, d := range drives {
			if d.Node == n.Name || len(st.Nodes) == 0 {
				node.Drives = append(node.Drives, minioapi.Drive{
					ID: d.ID, Path: d.Path, Online: d.State == "active", Index: i, BytesTotal: d.BytesTotal, BytesFree: d.BytesFree,
				})
			}
		}
		store.Nodes = append(store.Nodes, node)
	}
	return store, nil
}

// maintenancePause precedes each maintenance check, because anonymous clients must not keep all nodes busy with status.
// A cached result would be cheaper, but could be from before another node stopped.
const maintenancePause = time.Second

// maintenanceCheck returns s3api.MinIO.MayStop. While one check runs, it refuses others.
func (s *Server) maintenanceCheck() func(context.Context) bool {
	var busy atomic.Bool
	return func(ctx context.Context) bool {
		if busy.Swap(true) {
			return false
		}
		defer busy.Store(false)
		mayStop := func(beforeWake bool) bool {
			st := s.core.Status(ctx)
			return slices.ContainsFunc(st.Nodes, func(n status.Node) bool {
				return n.Name == st.Node && (n.MayStop || (beforeWake && n.MayStopIfAwake))
			})
		}
		// A disk may have died in its rest. Only a positive answer depends on that, so others wake no disk.
		return retry.Sleep(ctx, maintenancePause) && mayStop(true) && s.core.Controller.WakeAllDrives(ctx) && mayStop(false)
	}
}
