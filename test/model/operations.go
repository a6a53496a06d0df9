package model

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// operation is one thing that a client, an operator or a fault can do.
type operation struct {
	name string
	// feature groups the operations that a random history uses together or not at all. Every history uses those without
	// one.
	feature string
	weight  int // how often it is chosen, relative to the others
	// commands lists the commands of cairn that change the store and that it runs, separated by commas.
	commands string
	// run returns errSkip if the operation is not possible now, and any other error if cairn has not carried it out.
	run        func(*call) error
	disruptive bool // it does not happen in the calm periods of a random history
	toPrimary  bool // most of these steps go to the primary instead of the secondary, which would reject them
	atOldStore bool // clients also send it to the store that is imported
}

// Features of a store's hardware, which matter with one site.
const (
	driveFaults    = "drive faults"
	driveAbsence   = "drive absence"
	driveDamage    = "drive damage"
	fullDrives     = "full drives"
	growth         = "growth"
	machineImages  = "machine images"
	machineFaults  = "machine faults"
	disasters      = "disasters"
	administration = "administration"
)

// Features of a store as a whole.
const (
	backups       = "backups"
	siteImages    = "site images"
	ranges        = "ranges"
	lifecycle     = "lifecycle"
	locks         = "locks"
	access        = "access"
	encryption    = "encryption"
	bucketChanges = "buckets"
	objectDetails = "object details"
	clocks        = "clocks"
	quotas        = "quotas"
	bucketHistory = "bucket history"
	longOutages   = "long outages"  // only in GenerateRestores
	singleFaults  = "single faults" // only in roundsHistory
	offsite       = "off-site"      // only in GenerateOffsite
)

// Features of which any history can get a few steps, in addition to its own.
const (
	exactResponses    = "exact responses"
	concurrentClients = "concurrent clients"
	eventDelivery     = "event delivery"
	clusterFaults     = "cluster faults"
)

// Features that need another site.
const (
	replication = "replication"
	wholeStores = "whole stores"
	linkFaults  = "link faults"
	imports     = "imports"
)

// operations returns the table of all operations.
func operations() []operation {
	clients := clientOperations()
	for i := range clients {
		clients[i].toPrimary = true
	}
	return slices.Concat(clients, operatorOperations(), siteOperations(), faultOperations(), roundOperations(), offsiteOperations())
}

func clientOperations() []operation {
	return []operation{
		{name: "put", weight: 24, run: put, atOldStore: true},
		{name: "delete", weight: 5, run: deleteKey, atOldStore: true},
		{name: "delete-version", weight: 5, run: deleteVersion, atOldStore: true},
		{name: "put-conditional", feature: objectDetails, weight: 4, run: putConditional},
		{name: "put-unknown-header", feature: objectDetails, weight: 2, run: putWithUnknownHeader},
		{name: "put-unknown-guarantee", feature: objectDetails, weight: 1, run: askForFalseGuarantees},
		{name: "copy", feature: objectDetails, weight: 4, run: copyVersion},
		{name: "begin-upload", feature: objectDetails, weight: 3, run: beginUpload},
		{name: "end-upload", feature: objectDetails, weight: 4, run: endUpload},
		{name: "tag", feature: objectDetails, weight: 5, run: tag},
		{name: "read", feature: exactResponses, weight: 3, run: readCurrent},
		{name: "list", feature: exactResponses, weight: 2, run: listCurrent},
		{name: "delete-batch", feature: exactResponses, weight: 1, run: deleteBatch},
		{name: "post-form", feature: exactResponses, weight: 1, run: postForm},
		{name: "copy-part", feature: exactResponses, weight: 1, run: copyPart},
		{name: "burst", feature: concurrentClients, weight: 3, run: burst},
		{name: "race-upload-ends", feature: concurrentClients, weight: 1, run: leavingNoOrphans(raceUploadEnds)},
		{name: "race-bucket-delete", feature: concurrentClients, weight: 1, run: leavingNoOrphans(raceBucketDelete)},
		{name: "hang-up", feature: concurrentClients, weight: 1, run: leavingNoOrphans(hangUp)},
		{name: "kill-in-upload", feature: concurrentClients, weight: 1, run: killInUpload},
		{name: "race-for-quota", feature: concurrentClients, weight: 1, run: leavingNoOrphans(raceForQuota)},
		{name: "subscribe", feature: eventDelivery, weight: 1, run: subscribe},
		{name: "put-locked", feature: locks, weight: 4, run: putLocked},
		{name: "retain", feature: locks, weight: 6, run: retain},
		{name: "hold", feature: locks, weight: 2, run: hold},
		{name: "default-retention", feature: locks, weight: 3, run: setDefaultRetention},
		{name: "lifecycle-rule", feature: lifecycle, weight: 4, run: setLifecycleRule},
		{name: "days", feature: lifecycle, weight: 5, run: waitForDays},
		{name: "versioning", feature: bucketChanges, weight: 2, run: setVersioning},
		{name: "recreate-bucket", feature: bucketChanges, weight: 4, run: recreateBucket, disruptive: true},
		{name: "bucket-policy", feature: access, weight: 4, run: setBucketPolicy},
		{name: "exceed-rate-limit", feature: access, weight: 1, commands: "limits set", run: exceedRateLimit},
		{name: "put-kms", feature: encryption, weight: 8, run: putWithKMS},
		{name: "put-large", feature: fullDrives, weight: 10, run: putLarge},
	}
}

func operatorOperations() []operation {
	return []operation{
		{name: "audit", weight: 6, run: auditSite},
		{name: "wait", weight: 2, run: wait},
		{name: "status", weight: 2, run: checkStatus},
		{name: "verify", weight: 1, commands: "verify", run: verify},
		{name: "settle", weight: 1, commands: "drive replace", run: settle},
		{name: "start", weight: 8, commands: "server,cluster init", run: startMachines},
		{name: "finalize", weight: 8, commands: "cluster finalize", run: finalize},
		{name: "upload-across-restarts", feature: clusterFaults, weight: 1, run: uploadAcrossRestarts, disruptive: true},
		{name: "upload-across-power-cut", feature: clusterFaults, weight: 1, run: uploadAcrossPowerCut, disruptive: true},
		{name: "put-long", feature: machineFaults, run: putLong},
		{name: "upload-across-reset", feature: clusterFaults, weight: 1, run: uploadAcrossReset, disruptive: true},
		{name: "upload-across-rotation", feature: clusterFaults, weight: 1, run: uploadAcrossRotation, disruptive: true},
		{name: "put-in-outage", feature: clusterFaults, weight: 1, run: putInOutage, disruptive: true},
		{name: "rolling-restart", feature: machineFaults, weight: 2, run: restartNodes},
		{name: "add-user", feature: access, weight: 4, commands: "user create,user rotate", run: addUser, toPrimary: true},
		{name: "apply-file", feature: access, weight: 2, commands: "apply", run: applyFile, toPrimary: true},
		{name: "begin-session", feature: access, weight: 3, run: beginSession},
		{name: shareOperation, feature: access, weight: 3, run: share},
		{name: "revoke-link", feature: access, weight: 1, run: revokeLink},
		{name: "author-rule", feature: access, weight: 2, run: authorRule},
		{name: "use-authored-rule", feature: access, weight: 3, run: useAuthoredRule},
		{name: "add-mapping", feature: access, weight: 2, commands: "mapping add", run: addMapping, toPrimary: true},
		{name: "remove-mapping", feature: access, weight: 1, commands: "mapping remove", run: removeMapping, toPrimary: true},
		{name: "directory-sign-in", feature: access, weight: 2, commands: "ldap set,ldap test", run: signInWithDirectory, toPrimary: true},
		{name: "directory-disable", feature: access, weight: 2, commands: "ldap sync,ldap remove", run: disableInDirectory},
		{name: "directory-fault", feature: access, weight: 1, run: failDirectory},
		{name: "revoke-user", feature: access, weight: 3, commands: "user disable,user delete", run: revokeUser, toPrimary: true},
		{name: "leak-key", feature: access, weight: 2, commands: "user rotate,user delete,user revoke", run: leakKey, toPrimary: true},
		{name: "enable-user", feature: access, weight: 1, commands: "user enable,user password", run: enableUser},
		{name: "create-key", feature: encryption, weight: 3, commands: "keys create,keys service add", run: createKey},
		{name: "change-key", feature: encryption, weight: 4, run: changeKey,
			commands: "keys rotate,keys disable,keys enable,keys delete,keys cancel-deletion,keys import,keys service remove"},
		{name: "encrypt", feature: encryption, weight: 3, commands: "encrypt start,encrypt stop", run: encryptBucket},
		{name: "split", feature: ranges, weight: 6, commands: "cluster split", run: split},
		{name: "merge", feature: ranges, weight: 3, run: awaitMerge},
		{name: "scrub", feature: driveDamage, weight: 1, run: scrub},
		{name: "backup", feature: backups, weight: 2, run: backUp},
		{name: "restore", feature: backups, weight: 2, commands: "restore metadata", run: restoreMetadata, disruptive: true},
		{name: "relink", feature: backups, weight: 1, commands: "salvage relink", run: relink},
		{name: "salvage", feature: objectDetails, weight: 1, run: salvageDrives},
		{name: "release-salvage", feature: backups, weight: 1, commands: "salvage release", run: releaseSalvage},
		{name: "free-aside", feature: backups, weight: 1, commands: "aside delete", run: freeAside},
		{name: "recover", feature: disasters, weight: 3, commands: "recover", run: loseMajority, disruptive: true},
		{name: "lose-data-dir", feature: disasters, weight: 2, commands: "restore keys", run: loseDataDir, disruptive: true},
		{name: "add-drives", feature: growth, weight: 4, run: addDrives},
		{name: "retire-drive", feature: growth, weight: 4, commands: "drive retire", run: retireDrive},
		{name: "add-node", feature: growth, weight: 1, commands: "cluster token", run: addNode},
		{name: "remove-node", feature: growth, weight: 1, commands: "cluster leave", run: removeNode},
		{name: "set-zone", feature: growth, weight: 2, commands: "cluster set-zone,drive set-zone", run: setZone},
		{name: "await-moves", feature: growth, weight: 3, run: awaitMoves},
		{name: "protect", feature: growth, weight: 3, commands: "protect", run: protect},
		{name: "label-drives", feature: growth, weight: 2, run: labelDrives},
		{name: "stop-disks", feature: growth, weight: 1, run: stopDisks},
		{name: "media", feature: growth, weight: 3, commands: "media", run: assignMedia},
		{name: "set-quota", feature: quotas, weight: 1, commands: "limits set", run: setQuota, toPrimary: true},
		{name: "fill-quota", feature: quotas, weight: 3, commands: "limits set,limits delete", run: fillQuota},
		{name: "hold-quota", feature: quotas, weight: 1, run: holdQuota},
		{name: "overdraw-quota", feature: quotas, weight: 1, run: fillWithMetadata},
		{name: "set-history", feature: bucketHistory, weight: 4, commands: "bucket history", run: setHistory},
		{name: "remember", feature: bucketHistory, weight: 2, run: rememberMoment},
		{name: "restore-bucket", feature: bucketHistory, weight: 6, commands: "bucket restore", run: restoreBucket, disruptive: true},
		{name: "purge-history", feature: bucketHistory, weight: 1, commands: "bucket purge", run: purgeHistory, disruptive: true},
		{name: "age-chunks", feature: longOutages, run: ageChunks},
		{name: "remember-primary", feature: bucketHistory, run: rememberPrimary},
		{name: "restore-primary", feature: bucketHistory, run: restorePrimary},
		{name: "delete-keys", feature: encryption, run: deleteKMSKeys},
		{name: "keep-keys", feature: encryption, run: keepKMSKeys},
		{name: "end-history", feature: longOutages, run: endHistory},
		{name: "pause-moves", feature: administration, weight: 2, commands: "cluster pause,cluster resume", run: pauseMoves},
		{name: "rotate-ca", feature: administration, weight: 1, commands: "cluster rotate-ca", run: rotateAuthority},
		{name: "usage", feature: administration, weight: 1, run: checkUsage},
		{name: "try", feature: administration, weight: 1, commands: "try,public-url", run: try},
		{name: bucketCommandsOperation, feature: administration, weight: 2,
			commands: "bucket create,bucket public,bucket private,bucket delete", run: useBucketCommands},
		{name: "audit-trail", feature: administration, weight: 2, commands: "audit start,audit stop", run: switchAuditTrail},
		{name: "alarms", feature: administration, weight: 2, commands: "alarms tell,alarms acknowledge,alarms silence", run: handleAlarms},
		{name: "put-minio-rule", feature: administration, weight: 2, run: putWithMinIORule, commands: "events target add"},
		{name: "events", feature: administration, weight: 4, run: changeEvents,
			commands: "events target add,events target test,events replay,events discard,events target remove"},
	}
}

func siteOperations() []operation {
	return []operation{
		{name: "replicate", feature: replication, weight: 4, commands: "site add,replication add", run: replicate},
		{name: "replicate-deletes", feature: replication, weight: 2, commands: "replication deletes", run: replicateDeletes},
		{name: "resync", feature: replication, weight: 1, commands: "replication resync,site test", run: resync},
		{name: "undelete", feature: replication, weight: 1, run: undelete},
		{name: "confirm-hold", feature: replication, weight: 1, commands: "confirm", run: confirmHold},
		{name: "stop-replication", feature: replication, weight: 1, commands: "site remove", run: stopReplication, disruptive: true},
		{name: "home", feature: replication, weight: 1, commands: "replication home", run: setHome},
		{name: "replication-status", weight: 3, run: checkReplicationStatus},
		{name: "replication-verify", weight: 2, commands: "replication verify", run: verifyReplication},
		{name: "mirror", feature: wholeStores, weight: 6, commands: "replication mirror", run: mirror},
		{name: "stop-mirror", feature: wholeStores, weight: 2, run: stopMirror, disruptive: true},
		{name: "failover", feature: wholeStores, weight: 3, commands: "replication failover", run: failOver},
		{name: "force-failover", feature: wholeStores, weight: 2, run: forceFailover, disruptive: true},
		{name: "start-import", feature: imports, weight: 3, commands: "import start", run: startImport},
		{name: "switch-import", feature: imports, weight: 3, commands: "import switched", run: switchImport},
		{name: "compare-import", feature: imports, weight: 2, run: compareImport},
		{name: "end-import", feature: imports, weight: 1, commands: "import finish,import cancel", run: endImport, disruptive: true},
	}
}

func faultOperations() []operation {
	return []operation{
		{name: "restart", weight: 1, run: restart},
		{name: "stop", feature: machineFaults, weight: 2, run: stopMachine, disruptive: true},
		{name: "kill", feature: machineFaults, weight: 2, run: killMachine, disruptive: true},
		{name: "power-cut", feature: machineFaults, weight: 2, run: cutPower, disruptive: true},
		{name: "cut-power-in-upload", feature: machineFaults, weight: 1, run: cutPowerInUpload, disruptive: true},
		{name: "plan-power-cut", feature: machineFaults, weight: 3, run: planPowerCut, disruptive: true},
		{name: "isolate-node", feature: machineFaults, weight: 2, run: isolateNode, disruptive: true},
		{name: "disturb-node", feature: clusterFaults, weight: 1, run: disturbNode, disruptive: true},
		{name: "fail-links", feature: clusterFaults, weight: 2, run: failLinks, disruptive: true},
		{name: "distance-leader", feature: clusterFaults, weight: 1, run: distanceLeader, disruptive: true},
		{name: "return-slowly", feature: clusterFaults, weight: 1, run: returnSlowly, disruptive: true},
		{name: "fail-zone", feature: clusterFaults, weight: 2, run: failZone, disruptive: true},
		{name: "give-up-primary", feature: clusterFaults, weight: 2, run: giveUpPrimary, disruptive: true},
		{name: "lose-node", feature: disasters, weight: 2, run: loseNode, disruptive: true},
		{name: "cut-link", feature: linkFaults, weight: 4, run: cutLink, disruptive: true},
		{name: "fill-links", feature: clusterFaults, weight: 1, run: fillLinks, disruptive: true},
		{name: "slow-link", feature: linkFaults, weight: 1, run: slowLink, disruptive: true},
		{name: "heal-network", weight: 3, run: healNetwork, disruptive: true},
		{name: "unplug-drive", feature: driveAbsence, weight: 6, run: unplugDrive, disruptive: true},
		{name: "plug-drives", weight: 8, run: plugDrives},
		{name: "io-error", feature: driveFaults, weight: 6, run: injectIOError, disruptive: true},
		{name: "slow-drive", feature: driveFaults, weight: 1, run: slowDrive, disruptive: true},
		{name: "corrupt-drive", feature: driveDamage, weight: 4, run: corruptDrive, disruptive: true},
		{name: "destroy-drive", feature: driveDamage, weight: 2, run: destroyDrive, disruptive: true},
		{name: "fill-drive", feature: fullDrives, weight: 3, run: fillDrive, disruptive: true},
		{name: "free-drives", feature: fullDrives, weight: 1, run: freeDrives, disruptive: true},
		{name: "set-clock", feature: clocks, weight: 4, run: setClock, disruptive: true},
		{name: "snapshot-machines", feature: machineImages, weight: 2, run: takeSnapshot},
		{name: "revert-drive", feature: machineImages, weight: 1, run: revertDrive, disruptive: true},
		{name: "revert-data-dir", feature: machineImages, weight: 2, run: revertDataDir, disruptive: true},
		{name: "revert-node", feature: machineImages, weight: 3, run: revertNode, disruptive: true},
		{name: "clone-drive", feature: machineImages, weight: 1, run: cloneDrive, disruptive: true},
		{name: "clone-node", feature: machineImages, weight: 1, run: cloneNode, disruptive: true},
		{name: "snapshot-site", feature: siteImages, weight: 2, run: takeSnapshot},
		{name: "revert-site", feature: siteImages, weight: 3, run: revertSite, disruptive: true},
		{name: "clone-site", feature: siteImages, weight: 1, run: cloneSite, disruptive: true},
	}
}

func roundOperations() []operation {
	return []operation{
		{name: "exact-requests", feature: singleFaults, run: sendExactRequests},
		{name: "exact-rules", feature: singleFaults, run: applyExactRules},
		{name: "exact-audit", feature: singleFaults, run: auditExactly},
		{name: "disable-encryption", feature: singleFaults, run: disableEncryption},
		{name: "encrypt-clear-text", feature: singleFaults, run: encryptClearText},
		{name: "leak-root", feature: singleFaults, run: leakRoot},
		{name: "burst-across-resets", feature: singleFaults, run: burstAcrossResets},
		{name: "read-at-isolated-nodes", feature: singleFaults, run: readAtIsolatedNodes},
		{name: "write-at-isolated-nodes", feature: singleFaults, run: writeAtIsolatedNodes},
		{name: "scrub-unreadable-data", feature: singleFaults, run: scrubUnreadableData},
		{name: "delete-during-download", feature: singleFaults, run: deleteDuringDownload},
		{name: "race-transition", feature: singleFaults, run: raceTransition},
		{name: "destroy-drives", feature: singleFaults, run: destroyDrives},
		{name: "give-up-drive", feature: singleFaults, run: giveUpDrive},
		{name: "found-second-cluster", feature: singleFaults, run: foundSecondCluster},
		{name: "change-addresses", feature: singleFaults, run: changeAddresses},
		{name: "reinstall-node", feature: singleFaults, run: reinstallNode},
		{name: "replace-node", feature: singleFaults, run: replaceNode},
		{name: "rot-drive", feature: singleFaults, run: rotDrive},
		{name: "read-only-drive", feature: singleFaults, run: restartWithReadOnlyDrive},
		{name: "exceed-hidden-quota", feature: singleFaults, run: exceedHiddenQuota},
		{name: "reclaim-upload", feature: singleFaults, run: reclaimInterruptedUpload},
		{name: "lose-sector", feature: singleFaults, run: loseSector},
		{name: "rot-metadata", feature: singleFaults, run: rotMetadata},
		{name: "rot-index", feature: singleFaults, run: rotIndex},
		{name: "verify-without-node", feature: singleFaults, run: verifyWithoutNode},
		{name: signInOperation, feature: singleFaults, run: signInWithoutMajority},
		{name: "truncate-tables", feature: singleFaults, run: truncateTables},
		{name: "rot-log-header", feature: singleFaults, run: rotLogHeader},
		{name: "rot-stopped-manifests", feature: singleFaults, run: rotStoppedManifests},
		{name: "rot-key-file", feature: singleFaults, run: rotKeyFile},
		{name: "rot-small-files", feature: singleFaults, run: rotSmallFiles},
		{name: "recover-lagging", feature: singleFaults, commands: "rejoin", run: recoverLagging},
		{name: "recover-again", feature: singleFaults, run: recoverAgain},
		{name: "restore-alone", feature: singleFaults, run: restoreAlone},
		{name: "restore-behind-recovery", feature: singleFaults, run: restoreBehindRecovery},
		{name: "start-former-primary", feature: singleFaults, run: startFormerPrimary},
		{name: "lose-secondary", feature: singleFaults, run: loseSecondary},
		{name: "return-without-voters", feature: singleFaults, run: returnWithoutVoters},
		{name: "recover-snapshot", feature: singleFaults, run: recoverSnapshot},
		{name: "recover-drive-snapshot", feature: singleFaults, run: recoverDriveSnapshot},
	}
}

func operationNamed(name string) (operation, bool) {
	all := operations()
	if i := slices.IndexFunc(all, func(op operation) bool { return op.name == name }); i >= 0 {
		return all[i], true
	}
	return operation{}, false
}

// Commands returns the commands of cairn that the operations run to change a store.
func Commands() []string { return commandsOf(operations()) }

func commandsOf(some []operation) (all []string) {
	for _, op := range some {
		if op.commands != "" {
			all = append(all, strings.Split(op.commands, ",")...)
		}
	}
	return all
}

// call is a step while it runs.
type call struct {
	*world
	Step
	site      *site
	choices   int        // what is left of the step's variant
	random    *rand.Rand // for more choices than the variant has digits
	stepBegan time.Time
}

func (s *site) newCall(step Step) *call {
	return &call{world: s.world, Step: step, site: s, choices: step.Variant, random: rand.New(rand.NewPCG(uint64(step.Variant), 0)), stepBegan: time.Now()}
}

// perform runs the step's operation with its options.
func (c *call) perform(op operation) (err error) {
	switch {
	case c.During.Fault != "":
		err = c.runInterrupted(op.run)
	case c.Durable:
		err = c.runAndCutPower(op.run)
	default:
		err = op.run(c)
	}
	c.checkRefusal(err)
	return err
}

// choose returns the next of the step's choices, from 0 to n-1.
func (c *call) choose(n int) int {
	choice := c.choices % n
	c.choices /= n
	return choice
}

// pick chooses an element. ok is false if there is none.
func pick[T any](c *call, all []T) (chosen T, ok bool) {
	if len(all) == 0 {
		return chosen, false
	}
	return all[c.choose(len(all))], true
}

func oneOf[T any](c *call, all ...T) T { return all[c.choose(len(all))] }

// draw is oneOf for details that a written script need not select.
func draw[T any](c *call, all ...T) T { return all[c.random.IntN(len(all))] }

// do runs a command at the step's site.
func (c *call) do(command string, args ...string) error {
	_, err := c.site.run(command, args...)
	return err
}
