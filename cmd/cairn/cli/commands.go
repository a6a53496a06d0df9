package cli

import (
	"cmp"
	"context"
	"text/tabwriter"
	"time"

	"github.com/alecthomas/kong"

	"cairn/server/admin"
	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// commands is the root of the command line. Each command that can run has the tag effect, the worst that it does to a
// store:
//
//   - reads: it changes nothing.
//   - changes: it takes nothing away, or a command can undo it. It needs an operation in test/model.
//   - removes: it empties, forgets or overwrites something. It must also be a remover.
type commands struct {
	Server      serverCmd      `cmd:"" group:"Start:" effect:"changes" help:"Start the server."`
	Dev         devCmd         `cmd:"" group:"Start:" effect:"changes" help:"Run a multi-node test cluster on this machine."`
	Credentials credentialsCmd `cmd:"" group:"Start:" effect:"reads" help:"Show the root access key and where it is stored."`
	PublicURL   publicURLCmd   `cmd:"" group:"Start:" effect:"changes" name:"public-url" help:"Show or set the URL at which clients reach S3."`
	Try         tryCmd         `cmd:"" group:"Start:" effect:"changes" help:"Test a store end to end: write, read and delete objects."`

	Bucket    bucketCmd    `cmd:"" group:"Buckets and objects:" help:"Manage buckets and their history; undo deletions."`
	Lifecycle lifecycleCmd `cmd:"" group:"Buckets and objects:" help:"Show lifecycle activity, or simulate rules."`
	Events    eventsCmd    `cmd:"" group:"Buckets and objects:" help:"Manage event targets; read and replay events."`
	Usage     usageCmd     `cmd:"" group:"Buckets and objects:" effect:"reads" help:"Show storage usage by bucket and class, or the report of a month."`
	Limits    limitsCmd    `cmd:"" group:"Buckets and objects:" help:"Show and set quotas and rate limits."`
	Inventory inventoryCmd `cmd:"" group:"Buckets and objects:" effect:"reads" help:"List the contents of a bucket as CSV, like S3 Inventory."`

	User    userCmd    `cmd:"" group:"Users and security:" help:"Manage users and their access keys."`
	LDAP    ldapCmd    `cmd:"" group:"Users and security:" name:"ldap" help:"Let the users of LDAP or Active Directory sign in."`
	Mapping mappingCmd `cmd:"" group:"Users and security:" help:"Map groups of company logins to IAM groups."`
	Auth    authCmd    `cmd:"" group:"Users and security:" help:"Explain why a request is allowed or denied."`
	Keys    keysCmd    `cmd:"" group:"Users and security:" help:"Manage encryption keys."`
	Encrypt encryptCmd `cmd:"" group:"Users and security:" help:"Encrypt objects that were stored unencrypted."`
	Audit   auditCmd   `cmd:"" group:"Users and security:" help:"Record all requests and search the audit trail."`

	Apply  applyCmd  `cmd:"" group:"Settings as a file:" effect:"changes" help:"Set up buckets, users and policies from a file."`
	Export exportCmd `cmd:"" group:"Settings as a file:" effect:"reads" help:"Print the buckets, users and policies as a file to apply."`

	Plan    planCmd    `cmd:"" group:"Drives and nodes:" effect:"reads" help:"Calculate the usable space and protection of drives before you buy them."`
	Drive   driveCmd   `cmd:"" group:"Drives and nodes:" help:"List, replace or retire drives."`
	Cluster clusterCmd `cmd:"" group:"Drives and nodes:" help:"Add and remove nodes, finish upgrades, pause data movement."`
	Protect protectCmd `cmd:"" group:"Drives and nodes:" effect:"removes" help:"Show or choose the failures that objects must survive."`
	Media   mediaCmd   `cmd:"" group:"Drives and nodes:" effect:"removes" help:"Show or choose which storage classes use SSDs or hard disks."`

	Site        siteCmd        `cmd:"" group:"Other stores:" help:"Register other stores for backups, tiers and replication."`
	Replication replicationCmd `cmd:"" group:"Other stores:" help:"Replicate buckets to other sites; show the lag; compare sites."`
	Import      importCmd      `cmd:"" group:"Other stores:" help:"Migrate from MinIO or another S3 store without downtime."`

	Status  statusCmd  `cmd:"" group:"Watch and diagnose:" effect:"reads" help:"Show the health, capacity and redundancy of a running store."`
	Health  healthCmd  `cmd:"" group:"Watch and diagnose:" effect:"reads" help:"Check whether a server is ready (exit code 0)."`
	Alarms  alarmsCmd  `cmd:"" group:"Watch and diagnose:" help:"Show and acknowledge alarms; choose who is notified."`
	Verify  verifyCmd  `cmd:"" group:"Watch and diagnose:" effect:"changes" help:"Check that every object has all of its shards."`
	Doctor  doctorCmd  `cmd:"" group:"Watch and diagnose:" effect:"reads" help:"Test drives, network, clocks and limits; write a support archive."`
	Trace   traceCmd   `cmd:"" group:"Watch and diagnose:" effect:"reads" help:"Show live requests of all nodes, with their timings."`
	Workers workersCmd `cmd:"" group:"Watch and diagnose:" effect:"reads" help:"Show the purpose, state and last error of background services."`

	Backup  backupCmd  `cmd:"" group:"Backup and recovery:" help:"Back up the whole store to a bucket elsewhere, or only its metadata."`
	Recover recoverCmd `cmd:"" group:"Backup and recovery:" effect:"removes" help:"Recover metadata after a permanent loss of quorum."`
	Rejoin  rejoinCmd  `cmd:"" group:"Backup and recovery:" effect:"removes" help:"Let a node or drive give up changes that a recovery lacks."`
	Restore restoreCmd `cmd:"" group:"Backup and recovery:" help:"Restore lost metadata or a lost data directory. For deleted objects, see 'cairn bucket restore'."`
	Confirm confirmCmd `cmd:"" group:"Backup and recovery:" effect:"removes" help:"Release what waits after a recovery, restore or failover."`
	Salvage salvageCmd `cmd:"" group:"Backup and recovery:" help:"Read objects directly from drives, without metadata."`
	Aside   asideCmd   `cmd:"" group:"Backup and recovery:" help:"Delete metadata that cairn has set aside."`

	Context    contextCmd    `cmd:"" group:"This program:" help:"Save remote stores under names, for --context."`
	Completion completionCmd `cmd:"" group:"This program:" effect:"reads" help:"Generate a shell completion script."`
	Version    versionCmd    `cmd:"" group:"This program:" effect:"reads" help:"Print the version."`
	Help       helpCmd       `cmd:"" group:"This program:" effect:"reads" help:"Show help for a command."`
	Manual     manualCmd     `cmd:"" group:"This program:" effect:"reads" hidden:"" help:"Write the manual pages to a directory."`

	VersionFlag kong.VersionFlag `name:"version" hidden:"" help:"Print the version."`
}

type helpCmd struct {
	Command []string `arg:"" optional:"" name:"command" help:"The command, for example 'cairn help cluster token'. Without one, all commands."`
}

// Run is called by kong.
func (h *helpCmd) Run(ctx context.Context, d Deps) error {
	return execute(ctx, append(h.Command, "--help"), d)
}

type workersCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (workersCmd) Help() string {
	return `Lists the services of all nodes. An error stays in the list after later successes, until the node restarts. An error of session from the node's start is normal. The states are:

  running            it is working
  active             its latest round has not failed; it may have no work
  waiting            it has no work
  slowed             it has work, and waits for its rate limit or for clients
  backoff, failing   its latest attempt failed, and it tries again
  paused, stopped    it does not run
  unknown            the node does not report

After 'cairn cluster pause', the services balance, removals and placement groups stay active, but start no moves.`
}

// Run is called by kong.
func (w *workersCmd) Run(ctx context.Context, d Deps) error {
	return w.Flags.withClient(ctx, d, func(ctx context.Context, client *admin.Client) error {
		workers, err := admin.ListWorkers.Call(ctx, client, admin.None{})
		if err != nil {
			return err
		}
		if w.JSON {
			return printJSON(d.Stdout, workers)
		}
		purposes := status.WorkerPurposes()
		table := tabwriter.NewWriter(d.Stdout, 0, 0, 2, ' ', 0)
		terminal.Fprintf(table, "NODE\tWORKER\tPURPOSE\tSTATE\tLAST RUN\tLAST ERROR\n")
		for _, row := range workers {
			lastRun, lastError := "-", cmp.Or(row.LastError, "-")
			if row.LastRun != nil {
				lastRun = row.LastRun.UTC().Format(time.RFC3339)
			}
			if row.LastErrorAt != nil {
				lastError = row.LastErrorAt.UTC().Format(time.RFC3339) + " " + lastError
			}
			terminal.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n",
				row.Node, cmp.Or(row.Name, "-"), cmp.Or(purposes[row.Name], "-"), row.State, lastRun, lastError)
		}
		return table.Flush()
	})
}
