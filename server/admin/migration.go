package admin

import (
	"context"
	"slices"

	"cairn/server/migration/importer"
)

// Operations for an import from another store.
var (
	GetImport = Endpoint[None, *importer.Status]{
		pattern: "GET /v1/import", action: "cairn:GetImport", errors: siteErrors,
		doc: "`cairn import status --json`.",
	}
	GetImportReport = Endpoint[None, *importer.Report]{
		pattern: "GET /v1/import/report", action: "cairn:GetImport", errors: siteErrors,
		doc: "`cairn import report --json`.",
	}
	PlanImport = Job[importer.Options, importer.Count, *importer.Plan]{
		pattern: "POST /v1/import/plan", action: "cairn:Import", errors: siteErrors, body: serviceBody, request: importBody, result: "plan",
		doc: "`cairn import plan`. `site` is an object with `endpoint` and `access_key`.",
	}
	StartImport = Command[importer.Options]{
		pattern: "POST /v1/import/start", action: "cairn:Import", errors: siteErrors, body: serviceBody, request: importBody,
		doc: "`cairn import start`, with the same body as for the plan.",
	}
	MarkImportSwitched = Command[None]{
		pattern: "POST /v1/import/switched", action: "cairn:Import", errors: siteErrors,
		doc: "`cairn import switched`, without waiting.",
	}
	CompareImport = Job[None, importer.Count, *importer.Report]{
		pattern: "POST /v1/import/compare", action: "cairn:Import", errors: siteErrors, result: "report",
		doc: "`cairn import compare`.",
	}
	FinishImport = Command[importer.FinishOptions]{
		pattern: "POST /v1/import/finish", action: "cairn:Import", errors: siteErrors,
		doc: "`cairn import finish`, without waiting.",
		// The options are in the query, so that the audit trail shows who has accepted problems.
		request: func(c *codec, o *importer.FinishOptions) {
			c.boolean("remove-deleted", &o.RemoveDeleted)
			c.flag("merge-late", &o.MergeLate)
			c.flag("allow-loss", &o.AllowLoss)
			c.boolean("accept-problems", &o.AcceptProblems)
			for name, values := range c.query {
				c.requireOf(name, slices.Contains(c.names, name) && c.unambiguous(name) && (values[0] == "true" || values[0] == "false"),
					"the parameters are remove-deleted, merge-late, allow-loss and accept-problems, each true or false")
			}
		},
	}
	CancelImport = Command[None]{
		pattern: "POST /v1/import/cancel", action: "cairn:Import", errors: siteErrors,
		doc: "`cairn import cancel`, without waiting.",
	}
)

func importBody(c *codec, o *importer.Options) { jsonBody[importer.Options]("")(c, &o) }

// ImportHandlers serves the operations for imports.
func ImportHandlers(imports importer.Operations) []Handler {
	return []Handler{
		GetImport.Handle(NoRequest(imports.Status)),
		GetImportReport.Handle(NoRequest(imports.Report)),
		PlanImport.Handle(imports.Plan),
		StartImport.Handle(imports.Start),
		MarkImportSwitched.Handle(func(ctx context.Context, _ None) error { return imports.Switched(ctx) }),
		CompareImport.Handle(func(ctx context.Context, _ None, progress func(importer.Count)) (*importer.Report, error) {
			return imports.Compare(ctx, progress)
		}),
		FinishImport.Handle(imports.Finish),
		CancelImport.Handle(func(ctx context.Context, _ None) error { return imports.Cancel(ctx) }),
	}
}
