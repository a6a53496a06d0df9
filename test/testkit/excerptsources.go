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
		{page: "docs/reference/admin-api.md", with: "curl ", reason: input},
		{page: "docs/internals/architecture.md", with: "cairn-minio/",
			reason: "it is a picture, which TestPictureShowsTheFolders compares with the tree"},
		{page: "docs/internals/testing.md", with: "site west", reason: input},
		{page: "docs/guides/grow-and-shrink.md", with: "--peers ", reason: input},
		{page: "docs/guides/two-machines.md", with: "label=meta", reason: input},
		{page: "docs/guides/two-machines.md", with: "cairn recover --lost b1", reason: input},
		{page: "docs/guides/minio-image.md", with: "mc event add", reason: input},
		{page: "docs/guides/minio-image.md", with: "NAME cairn recover", reason: input},
		{page: "docs/guides/monitoring.md", with: "curl ", reason: input},
		{page: "docs/guides/monitoring.md", with: "job_name: cairn-buckets", reason: input},
		{page: "docs/guides/partial-backups.md", with: "0 3 * * *", reason: input},
		{page: "docs/guides/sftp-and-mounts.md", with: "rclone serve nfs", reason: input},
		{page: "docs/guides/two-machines.md", with: "2 of 2 up", reason: "no test of a page has two machines"},
		{page: "docs/guides/grow-and-shrink.md", with: "rewriting data", reason: moving},
		{page: "docs/failures/nodes.md", with: "This machine was replaced", reason: "it needs a replaced machine that returns"},
		{page: "docs/failures/damaged-data.md", with: "SKIPPED", reason: "it needs a drive that stops during a verification"},
		{page: "docs/failures/damaged-data.md", with: "the only copy of the metadata", reason: "it needs a bad sector in the only drive"},
		{page: "docs/guides/openid-connect.md", with: "login refused", reason: "it needs a sign-in at an identity provider"},
		{page: "docs/failures/recovery.md", with: "superseded", reason: "it needs nodes that have served beside a recovery"},
		{page: "docs/failures/diagnosis.md", with: "tmpfs", reason: "it needs a drive on a real tmpfs"},

		{page: "README.md", test: "TestTour"},
		{page: "docs/failures/leaked-key.md", with: "rootaccesskey", test: sentences},
		{page: "docs/guides/apply.md", test: "TestApplyManualRunsAsWritten", exact: true},
		{page: "docs/start/concepts.md", test: "TestPlansOfTheConceptsShowTheirRealOutput", exact: true},
		{page: "docs/guides/two-machines.md", test: "TestPlansOfTheConceptsShowTheirRealOutput", exact: true},
		{page: "docs/guides/grow-and-shrink.md", with: "was retired", test: advice + "retired-drive-configured"},
		{page: "docs/start/failed-node.md", with: "takes its place", test: advice + "node-reinstalled"},
		{page: "docs/failures/nodes.md", with: "the data would take", test: "TestPlanLeave/a_lost_node_has_no_replacement"},
		{page: "docs/failures/network.md", with: "Two clusters have", test: "TestTwoClustersRaiseAlarmsAndOnlyAnEmptyOneStopsServing/used"},
		{page: "docs/guides/undo.md", test: "TestDocsHistoryCommandsWork"},
		{page: "docs/guides/ldap.md", with: "ldaps://", test: "TestDocsLDAPCommandsWorkWithSlapd"},
		{page: "docs/guides/migration.md", test: "TestDocsMigrationCommandsWork"},
		{page: "docs/start/backup.md", with: "backing up to", test: "TestOffsiteBackupWorksAsTheManualSays"},
		{page: "docs/start/backup.md", with: "The last backup in", test: "TestOffsiteBackupWorksAsTheManualSays"},
		{page: "docs/guides/partial-backups.md", with: "backed up store", test: "TestDocsBackupCommandsWork"},
		{page: "docs/guides/tls-and-proxies.md", with: " works: ", test: sentences},
		{page: "docs/failures/recovery.md", test: advice + "majority-of-the-nodes-lost"},
		{page: "docs/guides/standby.md", with: "a failover would undo it", test: "TestCommandsThatTakeAccessAwayWaitForTheSecondary"},
		{page: "docs/guides/replication.md", test: "TestDocsReplicationCommandsWork"},
		{page: "docs/guides/standby.md", test: "TestDocsReplicationCommandsWork"},
	}
	for _, name := range []string{
		"failures/damaged-data", "failures/diagnosis", "failures/drives", "failures/full-store", "failures/network", "failures/nodes",
		"guides/audit", "guides/events",
		"guides/encryption", "guides/encryption-keys", "guides/grow-and-shrink", "guides/openid-connect", "guides/protection",
		"guides/quotas-and-usage", "guides/storage-classes", "guides/tls-and-proxies",
	} {
		all = append(all, source{page: "docs/" + name + ".md", test: "TestManualCommandBlocksWork/" + name})
	}
	for _, name := range StartPages() {
		all = append(all, source{page: "docs/start/" + name + ".md", test: "TestDocsStartPagesWork"})
	}
	return all
}
