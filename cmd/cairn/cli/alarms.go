package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/storage/terminal"
)

type alarmsCmd struct {
	List        alarmListCmd    `cmd:"" default:"withargs" help:"List the alarms that need attention."`
	Acknowledge alarmAckCmd     `cmd:"" help:"Take responsibility for an alarm and stop its reminders."`
	Silence     alarmSilenceCmd `cmd:"" help:"Stop notifications about an alarm for some time."`
	Tell        alarmTellCmd    `cmd:"" help:"Choose the event targets that are notified of alarms."`
}

type alarmListCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (l *alarmListCmd) Run(ctx context.Context, d Deps) error {
	return l.Flags.ask(ctx, d, func(ctx context.Context, c *admin.Client) error {
		all, err := c.Alarms(ctx)
		if err != nil {
			return err
		}
		if l.JSON {
			enc := terminal.NewEncoder(d.Stdout)
			enc.SetIndent("", "  ")
			return enc.Encode(all)
		}
		all.Print(d.Stdout, d.Now())
		return nil
	})
}

type alarmAckCmd struct {
	Flags adminFlags `embed:""`
	ID    string     `arg:"" name:"id" help:"The alarm's ID, as shown by 'cairn alarms'."`
}

// Run is called by kong.
func (a *alarmAckCmd) Run(ctx context.Context, d Deps) error {
	return a.Flags.ask(ctx, d, func(ctx context.Context, c *admin.Client) error {
		if err := c.AcknowledgeAlarm(ctx, a.ID); err != nil {
			return err
		}
		_, err := terminal.Fprintf(d.Stdout, "acknowledged %s: no more reminders\n", a.ID)
		return err
	})
}

type alarmSilenceCmd struct {
	Flags adminFlags    `embed:""`
	ID    string        `arg:"" name:"id" help:"The alarm's ID, as shown by 'cairn alarms'."`
	For   time.Duration `name:"for" default:"24h" placeholder:"DURATION" help:"How long to stop notifications (24h); 0 enables them again."`
}

// Run is called by kong.
func (s *alarmSilenceCmd) Run(ctx context.Context, d Deps) error {
	return s.Flags.ask(ctx, d, func(ctx context.Context, c *admin.Client) error {
		if err := c.SilenceAlarm(ctx, s.ID, s.For); err != nil {
			return err
		}
		told := fmt.Sprintf("notifications for %s are disabled for %s", s.ID, s.For)
		if s.For == 0 {
			told = fmt.Sprintf("notifications for %s are enabled again", s.ID)
		}
		_, err := terminal.Fprintln(d.Stdout, told)
		return err
	})
}

type alarmTellCmd struct {
	yesFlag  `embed:""`
	Flags    adminFlags `embed:""`
	Targets  []string   `arg:"" optional:"" name:"target" help:"Event targets to notify, instead of the current ones. Without any, cairn sends no notifications."`
	RoomDays int        `name:"room-days" placeholder:"DAYS" help:"Raise an alarm if the free space will last for fewer days than this (14)."`
}

// Help is shown under the usage line.
func (alarmTellCmd) Help() string {
	return `Add an event target first, and then name it here:

  cairn events target add ops mail --set server=smtp.example.com:587 --set from=cairn@example.com --set to=ops@example.com
  cairn alarms tell ops`
}

// Run is called by kong.
func (t *alarmTellCmd) Run(ctx context.Context, d Deps) error {
	return t.Flags.ask(ctx, d, func(ctx context.Context, c *admin.Client) error {
		now, err := c.Alarms(ctx)
		if err != nil {
			return err
		}
		now.Alarms, now.Targets = nil, config.Entries(t.Targets)
		if t.RoomDays != 0 {
			now.CapacityDays = t.RoomDays
		}
		if err := c.ConfigureAlarms(ctx, now); err != nil {
			return err
		}
		told := "notifications are disabled: no event target receives alarms"
		if len(now.Targets) > 0 {
			told = fmt.Sprintf("targets that receive alarms: %s", strings.Join(now.Targets, ", "))
		}
		_, err = terminal.Fprintln(d.Stdout, told)
		return err
	})
}

// ask calls fn, which asks the server, with the usual timeout.
func (f *adminFlags) ask(ctx context.Context, d Deps, fn func(context.Context, *admin.Client) error) error {
	client, err := f.client(d)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if err := fn(ctx, client); err != nil {
		return explainEvents(client, err)
	}
	return nil
}
