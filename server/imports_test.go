package server

import (
	"context"
	"testing"

	"cairn/cluster"
	"cairn/server/migration/importer"
)

// importInPhase has only a status.
type importInPhase struct {
	importer.Operations
	phase importer.Phase
}

func (i importInPhase) Status(context.Context) (*importer.Status, error) {
	return &importer.Status{Phase: i.phase}, nil
}

func TestNewImportHasNoWriteBackThatARollbackWouldStart(t *testing.T) {
	for _, c := range []struct {
		last    importer.Phase
		options importer.Options
		format  cluster.Format
		allowed bool
	}{
		{importer.Canceled, importer.Options{}, cluster.Format6, false},
		{importer.Canceled, importer.Options{NoWriteBack: true}, cluster.Format6, true},
		{importer.Running, importer.Options{}, cluster.Format6, true},
		{importer.Canceled, importer.Options{}, cluster.Format7, true},
	} {
		imports := callersImports{Operations: importInPhase{phase: c.last}}
		if err := imports.checkNoRollback(t.Context(), c.options, c.format); (err == nil) != c.allowed {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
