package controller

import (
	"context"
	"path/filepath"

	"cairn/cluster/upgrade"
	"cairn/storage/topology"
)

// convert records the conversion of a store of an earlier release, if t needs it. It may be repeated.
func (cv *clusterView) convert(ctx context.Context, t *topology.Topology) error {
	if !upgrade.Pending(t) {
		return nil
	}
	_ = removeFile(cv.cfg.FS, filepath.Join(cv.cfg.DataDir, upgrade.CopiesName)) // it does no harm if it stays
	for _, command := range upgrade.Commands(t) {
		if _, err := cv.propose(ctx, command); err != nil {
			return err
		}
	}
	cv.log.Info("converted store of an earlier release", "from", t.Format, "format", topology.FormatOldest)
	if upgrade.PausesMoves(t) {
		cv.log.Warn("data movement paused, because colder classes may get more parity and take more space: " +
			"read \"Colder classes of earlier releases\" in CHANGELOG.md, then run 'cairn cluster resume'")
	}
	return nil
}

// Converted is closed once this node has a topology with at least topology.FormatOldest. Features must not run earlier.
func (cv *clusterView) Converted() <-chan struct{} { return cv.converted }

// AwaitsConversion returns why this node must reject requests until its store is converted, or "". A node that only reads a
// superseded generation can neither record a conversion nor write anything that needs one.
func (cv *clusterView) AwaitsConversion() string {
	t := cv.Topology()
	if !upgrade.Pending(t) || cv.cfg.ReadGeneration {
		return ""
	}
	return upgrade.WaitText(t)
}
