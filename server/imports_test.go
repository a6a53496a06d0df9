package server

import (
	"context"
	"testing"

	"cairn/server/migration/importer"
	"cairn/storage/topology"
)

// lastImport has only a status.
type lastImport struct {
	importer.Operations
	status importer.Status
}

func (i lastImport) Status(context.Context) (*importer.Status, error) { return &i.status, nil }

func TestNoBucketGetsAWriteBackThatARollbackWouldStart(t *testing.T) {
	canceled := importer.Status{Phase: importer.Canceled}
	rehearsing := importer.Status{Phase: importer.Running, Buckets: []importer.BucketStatus{{Name: "photos"}}}
	writingBack := rehearsing
	writingBack.WriteBack = true
	for _, c := range []struct {
		last    importer.Status
		options importer.Options
		format  topology.Format
		allowed bool
	}{
		{canceled, importer.Options{}, topology.Format6, false},
		{canceled, importer.Options{NoWriteBack: true}, topology.Format6, true},
		{canceled, importer.Options{}, topology.Format7, true},
		{rehearsing, importer.Options{Buckets: []string{"docs"}}, topology.Format6, true},
		{rehearsing, importer.Options{ResetOptions: true}, topology.Format6, false},
		{rehearsing, importer.Options{ResetOptions: true}, topology.Format7, true},
		{writingBack, importer.Options{}, topology.Format6, true},
		{writingBack, importer.Options{Buckets: []string{"photos"}}, topology.Format6, true},
		{writingBack, importer.Options{Buckets: []string{"docs"}}, topology.Format6, false},
		{writingBack, importer.Options{ResetOptions: true}, topology.Format6, false},
		{writingBack, importer.Options{NoWriteBack: true}, topology.Format6, true},
	} {
		imports := callersImports{Operations: lastImport{status: c.last}}
		if err := imports.checkNoRollback(t.Context(), c.options, c.format); (err == nil) != c.allowed {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
