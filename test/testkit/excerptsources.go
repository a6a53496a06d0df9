package testkit

// source says what checks some text blocks of a page.
type source struct {
	page   string // path in the repository
	with   string // a part of the blocks; "": all other blocks of the page
	test   string // the test that compares them with Excerpts
	exact  bool   // each block is one whole output, with the real figures
	reason string // why no test calls Excerpts for them
}

// excerptSources returns the sources of all text blocks of the manual. The first row that fits a block applies.
func excerptSources() []source {
	const (
		advice    = "TestAdviceResolvesEachCondition/"
		sentences = "TestSentencesOfTheManualHaveWorkingCommands"
		input     = "it is a command or a setting, not output"
		moving    = "the line 'moving' depends on the moment, and the data of a test moves too fast"
	)
	all := []source{
		{page: "docs/admin-api.md", with: "curl ", reason: input},
		{page: "docs/architecture.md", with: "cairn-minio/", reason: "it is a picture, which TestPictureShowsTheFolders compares with the tree"},
		{page: "docs/cluster.md", with: "--peers ", reason: input},
		{page: "docs/cluster.md", with: "label=meta", reason: input},
		{page: "docs/cluster.md", with: "cairn recover --lost b1", reason: input},
		{page: "docs/minio-image.md", with: "mc event add", reason: input},
		{page: "docs/minio-image.md", with: "NAME cairn recover", reason: input},
		{page: "docs/monitoring.md", with: "curl ", reason: input},
		{page: "docs/monitoring.md", with: "job_name: cairn-buckets", reason: input},
		{page: "docs/operations.md", with: "0 3 * * *", reason: input},
		{page: "docs/recipes.md", with: "rclone serve nfs", reason: input},
		{page: "docs/events.md", with: "ObjectCreated:Put inbox", reason: "the page's own program prints it"},
		{page: "docs/cluster.md", with: "2 of 2 up", reason: "no test of a page has two machines"},
		{page: "docs/drives.md", with: "rewriting data", reason: moving},
		{page: "docs/failures.md", with: "repairing missing shards", reason: moving},
		{page: "docs/failures.md", with: "This machine was replaced", reason: "it needs a replaced machine that returns"},
		{page: "docs/failures.md", with: "SKIPPED", reason: "it needs a drive that stops during a verification"},
		{page: "docs/failures.md", with: "the only copy of the metadata", reason: "it needs a bad sector in the only drive"},
		{page: "docs/logins.md", with: "login refused", reason: "it needs a sign-in at an identity provider"},
		{page: "docs/recovery.md", with: "superseded", reason: "it needs nodes that have served beside a recovery"},
		{page: "docs/troubleshooting.md", with: "tmpfs", reason: "it needs a drive on a real tmpfs"},
		{page: "docs/warnings.md", reason: "TestManualShowsTheWarnings generates it from the golden files"},

		{page: "README.md", test: "TestTour"},
		{page: "docs/access.md", with: "rootaccesskey", test: sentences},
		{page: "docs/apply.md", test: "TestApplyManualRunsAsWritten", exact: true},
		{page: "docs/concepts.md", test: "TestPlansOfTheConceptsShowTheirRealOutput", exact: true},
		{page: "docs/drives.md", with: "was retired", test: advice + "retired-drive-configured"},
		{page: "docs/failures.md", with: "takes its place", test: advice + "node-reinstalled"},
		{page: "docs/failures.md", with: "the data would take", test: "TestPlanLeave/a_lost_node_has_no_replacement"},
		{page: "docs/failures.md", with: "Two clusters have", test: "TestTwoClustersRaiseAlarmsAndOnlyAnEmptyOneStopsServing/used"},
		{page: "docs/history.md", test: "TestDocsHistoryCommandsWork"},
		{page: "docs/install.md", test: sentences},
		{page: "docs/logins.md", with: "ldaps://", test: "TestDocsLDAPCommandsWorkWithSlapd"},
		{page: "docs/migration.md", test: "TestDocsMigrationCommandsWork"},
		{page: "docs/operations.md", with: "backed up store", test: "TestDocsBackupCommandsWork"},
		{page: "docs/recipes.md", with: " works: ", test: sentences},
		{page: "docs/recovery.md", test: advice + "majority-of-the-nodes-lost"},
		{page: "docs/replication.md", with: "a failover would undo it", test: "TestCommandsThatTakeAccessAwayWaitForTheSecondary"},
		{page: "docs/replication.md", test: "TestDocsReplicationCommandsWork"},
	}
	for _, name := range []string{
		"audit", "cluster", "drives", "encryption", "events", "failures", "keys", "logins", "monitoring", "operations",
		"teams", "tiering", "troubleshooting",
	} {
		all = append(all, source{page: "docs/" + name + ".md", test: "TestManualCommandBlocksWork/" + name})
	}
	return all
}
