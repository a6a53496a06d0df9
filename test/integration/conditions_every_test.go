//go:build integration

package integration

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"cairn/server/status/conditions"
	"cairn/test/testkit/bubble"
)

// unadvised are the conditions without a state in advisedStates, with the reason.
func unadvised() map[string]string {
	return map[string]string{
		"class-short":           "it needs a store of an earlier release: TestOneCommandProtectsStoresOfFormat3 follows its advice",
		"events-dead":           "checkDeadLetters in test/model follows its advice",
		"events-dropped":        "it ends without a command: TestDropIsReportedForADay in server/events/delivery",
		"old-key-shares":        "it ends with the condition drive-failing: TestOldSharesAreReportedWhileADriveIsDown",
		"drive-rolled-back":     "it ends without a command: TestRolledBackDriveCatchesUp",
		"metadata-set-aside":    "TestRolledBackNodeCatchesUp follows its advice",
		"medium-full":           "it needs disks of different sizes: TestFullSSDsStopOnlyTheirOwnClass follows its advice",
		"archive-unreadable":    "TestOnlyRestoresOfReadableDataComplete follows its advice",
		"quota-unknown":         "it ends with the outage: TestLastSumAppliesWhileCountersCannotBeRead",
		"bucket-restore":        "TestFailedRestoreIsReportedUntilOneSucceeds follows its advice",
		"file-not-applied":      "TestStatusShowsAFileThatWasNotApplied follows its advice",
		"proxy-untrusted":       "TestStatusNamesTheFlagForAnUntrustedProxy in server follows its advice",
		"metadata-behind":       "it ends without a command: TestVoterThatIsBehindKeepsOtherNodesFromStopping in server/status/overview",
		"node-excluded":         "it ends without a command: TestExclusionIsReportedAndEndsWhenAnotherZoneFails",
		"link-failing":          "it ends without a command: TestLinksThatNoExclusionCoversAreReported",
		"check-late":            "it ends without a command: TestLateScrubIsReportedUntilItEnds",
		"users-partly-disabled": "it needs a store of an earlier release: TestPartlyDisabledUsersAreReportedUntilADecision in s3api/auth/iam",
		"node-cloned":           "it ends without a command: TestCloneIsReported",
		"second-cluster":        "TestTwoClustersRaiseAlarmsAndOnlyAnEmptyOneStopsServing follows it",
		"crypto-fault":          "it needs a faulty processor: TestFailedSelfTestIsReported simulates one",
		"down":                  "TestInstall in test/release/dist follows its advice with systemd",
		"replication-held":      "TestRestoredRuleSendsNoDeleteWithoutConfirmation follows its advice",
		"replication-restored":  "TestRestoredPrimaryWaitsForItsSecondary follows its advice",
		"replication-store":     "TestMirrorShowsItsPlanAndNeedsConsent follows its advice",
		"replication-moving":    "TestInterruptedMoveEndsWithOrWithoutTheOperator follows its advice",
		"class-weaker":          "it needs a full store of an earlier release: TestUpgradeProtectsColderClassesWhereTheyFit follows its advice",
		"cold-drives":           "TestArchivesStaySafeOnTooFewOrFullColdDrives follows its advice",

		"credentials-revoked": "TestRevokedRootCredentialsThatReturnAreRejected in server follows its advice",
		"site-stopped":        "TestRevokedKeyGetsNoFurtherRound in server follows its advice",

		"data-directory-unusable": "it needs a shipped setup: TestStartSurvivesEitherOfTwoDisks follows its advice",

		"backup-late":        "it ends with its cause: TestBackupStartChangesOnlyWhatItNames",
		"backup-incomplete":  "it ends with the next round: TestOffsiteFaultGivesOneWarning in server/status/conditions",
		"backup-rounds-lost": "it needs a month: TestLostRoundsAreReportedBeyondTheNextRound in server/recovery/offsite",
		"backup-changed":     "it needs a week: TestWeakenedBackupIsReportedForAWeekOrUntilItIsUndone in server/recovery/offsite",
		"backup-shrunk":      "it needs a month: TestRoundWithLessThanHalfTheDataIsReportedWhileAFullerOneIsKept in server/recovery/offsite",
		"offsite-expires":    "it needs a provider's rule: TestExpiryRuleIsReportedForFilesThatExistAlready in server/recovery/offsite",
		"offsite-hoards":     "it needs a provider's versions: TestOldVersionsAreReportedUntilARuleFreesThem in server/recovery/offsite",
		"offsite-lost":       "it needs a tier: TestOffsiteFaultGivesOneWarning in server/status/conditions",
		"offsite-shared":     "it needs three stores: TestForgottenWriterIsNoLongerReported follows its advice",

		"lifecycle-late": "it needs days: TestLateRuleIsReportedUntilItsCauseEnds",
	}
}

// There is a state for the advice of each condition, or a reason why there is none.
func TestEveryConditionHasTestedAdvice(t *testing.T) {
	known := conditions.ByName()
	tested := map[string]bool{}
	for _, a := range advisedStates() {
		name, _, _ := strings.Cut(cmp.Or(a.id, a.rule), ":")
		if _, there := known[name]; name != "" && !there {
			t.Errorf("%s: there is no condition %s", a.name, name)
		}
		tested[name] = true
	}
	for name := range known {
		if why := unadvised()[name]; (why == "") != tested[name] {
			t.Errorf("%s: tested: %v, reason: %q. Add a state to advisedStates, or the reason why there is none to unadvised", name,
				tested[name], why)
		}
	}
	for name := range unadvised() {
		if _, there := known[name]; !there {
			t.Errorf("there is no condition %s: remove it from unadvised", name)
		}
	}
}

// untold contains texts that recommend a command that changes something, and that no state in advisedStates shows: a
// part of each text, with the reason.
func untold() map[string]string {
	const (
		upgrade = "it needs a store of an earlier release: TestUpgradeOfOneProcess finalizes one"
		salvage = "TestDocsBackupCommandsWork restores metadata and runs these commands"
		repair  = "it needs damaged metadata: TestDamagedRows repairs it with the same command"
		keys    = "the command is that of the states 'seal key lost' and 'keys not saved'"
		restore = "it reads the drives of several machines: TestDataDirectoriesAreLost"
		sites   = "it needs two stores: test/integration runs the command in such a state"
		service = "it needs a key service: TestVault"
		doomed  = "TestObjectsReturnFromARoundWhoseKeysWereAboutToBeDeleted follows it"
	)
	return map[string]string{
		"; create a new one with 'cairn cluster token'": "the command is that of the state 'token expired'",
		"was used by node %q before":                    "the command is that of the state 'token expired'",
		"the join token is not known here":              "the command is that of the state 'token expired'",
		"write into it what 'cairn cluster token'":      "the command is that of the state 'node without a token'",
		"Send them with 'cairn replication resync":      "it needs three stores: TestStatusNamesReplicasThatAThirdSiteLacks follows it",
		"no longer encrypts new objects":                "it repeats the command that began the encryption",
		"and now works again":                           "TestNewKeyGetsNoLeakedSecret revokes such a key",
		"With your own seal key, also run":              keys,
		"To send them, run 'cairn replication":          "TestObjectFromBeforeItsRuleExpiresOnlyAfterItsCopy follows it",
		"is older than cairn 0.7.0":                     "it needs a site of an earlier release: TestChangesForAnOlderSiteWaitUntilItIsUpgraded",
		"upgrade it, and run 'cairn cluster finalize'":  upgrade,
		"has rejected changes of users":                 upgrade,
		"is scheduled for deletion, now on":             doomed,
		"'cairn keys enable %[1]s' after the start":     doomed,

		"Too few drives have the label": "it needs a store of an earlier release with media, " +
			"and the command is that of TestFullSSDsStopOnlyTheirOwnClass",
		". To start now, run 'cairn protect auto'": "it needs a full store of an earlier release: " +
			"TestUpgradeProtectsColderClassesWhereTheyFit",
		"so nothing expires or moves yet":           "TestRestoredLifecycleRuleWaitsForTheConfirmation follows it",
		"is scheduled to shrink from":               "the command is that of the state 'shorter history'",
		"first remove one with":                     "it needs a store at its limits: TestLimitsCountOnlyPresentNodesAndDrives",
		"or lost in a recovery or restore":          salvage,
		"which the restore may need":                "TestQuotaStopsOnlyCopies raises the quota and restores again",
		"that this node lacks: run":                 "TestRecoverOnARolledBackNodeNamesTheNodeWithTheMetadata follows it",
		"before the cluster CA was replaced, so it": "TestDataDirectoriesFromBeforeANewCAGetTheirKeysBack follows it",
		"needs a new join token or 'cairn restore":  restore,
		"If the mount is gone on purpose, run":      "the command is that of TestDataDirectoriesAreLost",
		"If you have deleted them, run": "TestResyncEndsTheFailureForDeletedVersionsWithKMS " +
			"follows it",
		"no replica has its row":                               salvage,
		"shards are from before the metadata was restored":     salvage,
		"the metadata was restored from a backup or recovered": salvage,
		"run the same 'cairn restore metadata' again":          salvage,
		"which searches again and lists them": "it needs a restore: " +
			"the model follows it in testdata/release-after-lost-data.txt",
		"continues with that copy, which loses less":             salvage,
		"' makes it again, as scrub does":                        "the command is that of the state 'damaged shards'",
		"' replaces it with a copy of the others":                repair,
		"' writes it again":                                      repair,
		"how much is damaged: node":                              repair,
		"When all of it is available, upgrade to 0.6.0":          "its commands are those of 0.5.0 and 0.6.0",
		"has left metadata without a copy":                       "it names the command as the cause, and recommends none",
		"Colder classes of earlier releases":                     "the command is that of the state 'paused'",
		"'cairn cluster finalize', then try again":               upgrade,
		"keys are brought in by":                                 "TestImportOfKeysNeedsNoServer in cmd/cairn/cli runs the command",
		"users, groups and roles need format":                    upgrade,
		"every node can roll back to cairn":                      upgrade,
		"save the keys now with":                                 keys,
		"bring all drives back, so that they can save the keys":  keys,
		"and keep the file apart from the drives, or add drives": keys,
		"bring them back with 'cairn keys import":                keys,
		"the key is damaged: restore it":                         keys,
		": restore the keys with":                                keys,
		"this node's certificate is damaged":                     restore,
		"this node's certificate can't be read":                  restore,
		"but the data directory has no %s":                       restore,
		"a new cluster would overwrite this file":                restore,
		": add the key service again":                            service,
		"cannot be decrypted: add it again":                      service,
		" is missing: add it again":                              service,
		"metadata group %d cannot start":                         "the command is that of the state 'majority of the metadata lost'",
		"has no majority: bring back its copies":                 "the command is that of the state 'majority of the nodes lost'",
		"run 'cairn replication resync %s'":                      "the state 'site differs' follows it",
		"'cairn replication failover --force'":                   sites,
		"'cairn confirm'":                                        sites,
		"--site %s --deletes'": "TestResyncSendsOldDeletesOnlyOnRequest " +
			"follows it",
		"Only if all these deletes were intended": "TestResyncSendsOldDeletesOnlyOnRequest " +
			"follows it",
		"If that site rejects the release": "TestAdviceForADeleteThatAHoldStopsCanBeFollowed " +
			"follows it",
		"If that site is lost, run":                        sites,
		"on the site that is to be its home":               sites,
		"'cairn replication home %s'":                      sites,
		"'cairn replication mirror --stop'":                sites,
		"'cairn replication failover --cancel'":            sites,
		"does not replicate, because it has no versioning": sites,
		"merge both by repeating":                          sites,
		"To merge it, create it here":                      sites,
		"an import needs the name of the site":             "TestRepeatedStartContinuesTheImport follows it",
		"see 'cairn protect auto --plan'":                  "the command changes nothing",
		"see 'cairn protect zone --plan'":                  "the command changes nothing",
		"'cairn protect' lists the levels":                 "the command changes nothing",
		"fails, run 'cairn recover' on":                    "TestTwoMachinesRecoverFromTheLossOfOne follows it",
		"Its only voter is on":                             "the command is that of the state 'majority of the nodes lost'",
		"a zone cannot be changed while node":              "the command is that of the condition node-away",
		"the stores have not been compared yet": "it needs two stores: " +
			"TestDocsMigrationCommandsWork runs the command in such a state",
		"or run 'cairn import cancel' if it is lost": "TestImportFromALostStoreCanBeCancelled follows it",
		"run 'cairn user enable ": "TestUsersAreImportedAsPlannedAndGainNothing " +
			"in server/migration/settings enables such a user",
		"that 'cairn credentials' shows there":     "the command changes nothing",
		"is being replaced already, and waits for": "the command is that of the state 'node away while the authority is replaced'",

		"--status' shows the cause": "the command changes nothing",
		"another restore of bucket": "TestBucketHasOneRestoreWhichCanBeCanceled " +
			"in server/recovery/history cancels one in this state",
		"has neither versioning nor history":      "TestDocsHistoryCommandsWork runs the command on such a bucket",
		"is being imported: restore it after":     "it needs two stores: TestDocsMigrationCommandsWork finishes an import",
		"run 'cairn bucket history %s --days %d'": "TestAdviceCancelsAShorterHistory follows it",

		"has disabled only the keys": "it needs a store of an earlier release: TestPartlyDisabledUsersAreReportedUntilADecision",

		"run 'cairn salvage release --force'": "TestReleaseRefusesWhileAnUploadLacksData follows it",

		"--plan' on one of its nodes":    "the command changes nothing",
		"this node waits for a recovery": "TestSurvivorOfAnAbandonedRecoveryRejoinsWithoutItsMetadata follows it",
		"'cairn rejoin %s'":              "TestNodesWithWritesThatTheRecoveryLacksWaitForTheOperator follows it",
		"un 'cairn recover'":             "without arguments, the command changes nothing",
		"'cairn recover' shows":          "without arguments, the command changes nothing",
		"'cairn recover' lists":          "without arguments, the command changes nothing",
		"repeat 'cairn recover'":         "TestPowerCutDuringThePromiseIsRepairedByTheSameCommand follows it",

		"If it is lost, run 'cairn recover --lost": "TestPrimaryWaitsForTheOtherMachineUntilItIsNamedAsLost in " +
			"test/integration follows it",
		"To give up that drive": "twodisks_test.go follows it",

		"'cairn lifecycle status' shows":   "the command changes nothing",
		"If a drive is permanently broken": "the command is that of the state 'majority of the metadata lost'",
		"verify --repair' removes them":    "it needs a day: TestVerifyWithRepairRemovesOnlyOldOrphans follows it",

		"move the file away and run 'cairn restore keys'":  restore,
		"file away, and restore it with":                   restore,
		"mount its drives and run 'cairn restore keys'":    restore,
		"with the files keys.share of other nodes' drives": "TestDataDirectoriesFromBeforeANewCAGetTheirKeysBack follows it",

		"To keep the node, run": "TestAdviceForADeadDriveOfALeavingNodeCanBeFollowed follows it",

		"restore it from the drives with":                           restore,
		"'cairn keys import keys.json --passphrase @passphrase.txt": restore,

		"a new join token from":         "TestReinstalledSystemKeepsTheDataOfItsDrives follows it",
		"or continue with fewer drives": "TestSuccessorNeedsTheZoneButNotAllDrives retires such a drive",
		"see 'cairn confirm --plan'":    "the command changes nothing",

		"or restore an export with": "TestImportOfKeysNeedsNoServer in cmd/cairn/cli follows it",

		"run 'cairn backup stop' first":            "TestOffsiteBackupWorksAsTheManualSays follows it",
		"If it is gone, run 'cairn backup":         "TestForgottenWriterIsNoLongerReported follows it",
		"bring it home with 'cairn media'":         "without arguments, the command changes nothing",
		"was not created by 'cairn keys export'":   "it recommends nothing",
		"with its passphrase, in 'cairn media'":    "without arguments, the command changes nothing",
		"Use 'cairn media' to assign its classes":  "TestCopyReplacesOnlyABucketThatIsGoneAndGetsNoMoreData follows it",
		"The backup also downloads all data":       "TestCompleteRoundHasTheDataOfTiersAndSendsNothingTwice follows it",
		"repeat that 'cairn media' command":        "TestRestoredMetadataFindsDataThatHasMovedToATierSince follows it",
		"'cairn backup list'":                      "the command changes nothing",
		"until you run 'cairn protect'":            "without arguments, the command changes nothing",
		"'cairn media' shows the progress":         "without arguments, the command changes nothing",
		"run the same 'cairn restore store' again": "TestRestoreOfASingleNode follows it",

		"stay in cairn until you run": "TestSwitchSendsEarlierWritesBack follows it",

		"if you trust its endpoint and the": "TestRevokedKeyGetsNoFurtherRound in server follows it",

		"If it fails while the server is stopped": "TestLayoutsHoldWhatPlanPredicts follows it for two drives",
		"it has lost them":                        "TestObjectThatHasExpiredAtBothSitesIsSentAgainOnlyOnRequest follows it",
		"After a failure while the server":        "TestSetupsSurviveExactlyWhatStatusSays in test/model follows it",
		"you may need your export of the keys":    "TestSetupsSurviveExactlyWhatStatusSays in test/model follows it",
	}
}

// shows matches commands that change nothing. TestCommandsRecommendedByOthersWork and
// TestSiteCommandsWorkFromRegistrationToRemoval run them.
var shows = regexp.MustCompile(`^cairn (status|alarms|limits|verify|usage|health|try|trace|doctor)( --all)?$|` +
	`^cairn (events|audit|encrypt|salvage) (status|list|find|tail)|^cairn events target (list|kinds)|^cairn (keys|user) (list|show)|` +
	`^cairn (site (list|test)|replication (status|verify)|import (status|report))\b|--help$`)

// placeholder matches a part of a command that the reader must replace.
var placeholder = regexp.MustCompile(`\b[A-Z]{3,}\b`)

// A state shows each text that recommends a command that changes something, or that there is
// a reason why none does.
func TestEveryTextThatRecommendsAChangeIsTested(t *testing.T) {
	var told []string
	for _, a := range advisedStates() {
		told = append(told, a.from)
	}
	used := map[string]bool{}
	eachText(t, func(where, text string) {
		known := false
		for _, part := range slices.Concat(told, slices.Collect(maps.Keys(untold()))) {
			if part != "" && strings.Contains(text, part) {
				used[part], known = true, true
			}
		}
		changes := func(command string) bool { return !shows.MatchString(command) && !placeholder.MatchString(command) }
		if known || !slices.ContainsFunc(advice(text), changes) {
			return
		}
		t.Errorf("%s: nothing tests this advice: %s. Add a state to advisedStates, or the reason why there is none to untold", where, text)
	})
	for part := range untold() {
		if !used[part] {
			t.Errorf("no text has %q: remove it from untold", part)
		}
	}
	for _, part := range told {
		if part != "" && !used[part] {
			t.Errorf("no text has %q, which a state wants", part)
		}
	}
}

// eachText calls fn with the texts of the packages that report problems. TestEveryConditionHasTestedAdvice covers the
// rows of package conditions, and TestCommandsRecommendedByOthersWork the texts of the commands themselves.
func eachText(t *testing.T, fn func(where, text string)) {
	t.Helper()
	for _, dir := range []string{"cluster", "server", "s3api/kms", "cmd/cairn/cli/show"} {
		err := filepath.WalkDir("../../"+dir, func(path string, _ fs.DirEntry, err error) error {
			ofRows := strings.Contains(path, "server/status/conditions") &&
				!slices.Contains([]string{"node.go", "certificates.go"}, filepath.Base(path))
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || ofRows {
				return err
			}
			set := token.NewFileSet()
			f, err := parser.ParseFile(set, path, nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			ast.Inspect(f, func(n ast.Node) bool {
				if field, ok := n.(*ast.Field); ok && field.Tag != nil { // help
					return false
				}
				if l, ok := n.(*ast.BasicLit); ok && l.Kind == token.STRING {
					if text, err := strconv.Unquote(l.Value); err == nil {
						fn(set.Position(l.Pos()).String(), text)
					}
				}
				return true
			})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// The tests exist that the tables name as reasons.
func TestReasonsNameExistingTests(t *testing.T) {
	var tests strings.Builder
	for _, dir := range []string{"cluster", "cmd", "packaging", "s3api", "server", "storage", "test"} {
		err := filepath.WalkDir("../../"+dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			tests.Write(text)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, table := range []map[string]string{unadvised(), untold(), otherPages(), otherPrograms(), elsewhere(), installing()} {
		for of, why := range table {
			for _, name := range regexp.MustCompile(`\bTest[A-Z]\w+`).FindAllString(why, -1) {
				if !strings.Contains(tests.String(), "\nfunc "+name+"(") {
					t.Errorf("%s: there is no %s", of, name)
				}
			}
		}
	}
}

// TestCommandsRecommendedByOthersWork runs commands whose output recommends others, and then exactly those.
func TestCommandsRecommendedByOthersWork(t *testing.T) {
	t.Chdir(t.TempDir())
	bubble.Test(t, func(t *testing.T) {
		m := newMachine(t, "zones: 3", "drives-per-zone: 2")
		m.start()
		defer m.halt()
		m.fill()
		for _, c := range []struct{ command, recommends string }{
			{"cairn status", "cairn status --all"}, {"cairn alarms", ""}, {"cairn usage", ""}, {"cairn verify", ""}, {"cairn try", ""},
			{"cairn audit status", ""}, {"cairn events status", "cairn events target add --help"},
			{"cairn user list", ""}, {"cairn user create backup --bucket photos --read-only", ""},
			{"cairn user create backup --bucket photos --read-only", "cairn user rotate backup"},
			{"cairn user rotate backup", "cairn user show backup"},
			{"cairn user show nobody", "cairn user list"}, {"cairn keys show nothing", "cairn keys list"},
			{"cairn events target test nowhere", "cairn events target list"}, {"cairn alarms acknowledge nothing", "cairn alarms"},
			{"cairn events target add hooks webhook --set url=https://hooks.example.com/s3", "cairn events target test hooks"},
			{"cairn events target add log log", "cairn events target test log"},
			{"cairn cluster pause", "cairn cluster resume"}, {"cairn encrypt status", ""}, {"cairn encrypt start photos", "cairn encrypt status"},
			{"cairn keys create --alias photos", "cairn keys export keys.json"},
			{"cairn keys delete alias/photos", "cairn keys cancel-deletion alias/photos"}, {"cairn keys enable alias/photos", ""},
		} {
			out, failed := m.run(c.command)
			commands := advice(out + failed)
			if c.recommends != "" && !slices.Contains(commands, c.recommends) {
				t.Errorf("%s should recommend %s:\n%s%s", c.command, c.recommends, out, failed)
			}
			for _, command := range commands {
				if placeholder.MatchString(command) {
					continue
				}
				if out, failed := m.run(command); failed != "" {
					t.Errorf("%s recommends %s, which fails: %s\n%s", c.command, command, failed, out)
				}
			}
		}
	})
}

func TestAdviceCancelsAShorterHistory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMachine(t, "zones: 3", "drives-per-zone: 2")
		m.start()
		defer m.halt()
		m.fill()
		const keep = "cairn bucket history photos --days 30"
		m.run(keep)
		for _, days := range []string{"0", "7"} {
			if out, failed := m.run("cairn bucket history photos --days " + days); !slices.Contains(advice(out), keep) {
				t.Errorf("--days %s: got %s%s, want the advice %q", days, out, failed, keep)
			}
			if out, failed := m.run(keep); failed != "" || slices.Contains(advice(out), keep) {
				t.Errorf("after --days %s and the advice: got %s%s, want no pending change", days, out, failed)
			}
		}
	})
}
