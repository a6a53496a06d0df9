// Package postgres delivers events into a table of a PostgreSQL database, with one row for each.
//
// A batch is one transaction. An existing row with the same ID is not changed, so repeated events
// leave no trace.
//
// Only one call of Send is in progress at a time, over one connection. It leads to a server that
// accepts writes. If there are several addresses, or several hosts for a name, the package finds
// that server, and searches again after every failure that the rows did not cause.
//
// The package uses only the driver's low level, and sends all values as text. The high level would add seconds to
// every first build. No statement has a name, because poolers between cairn and the server may lose those.
//
// # NUL characters
//
// PostgreSQL cannot store NUL in text. In a key, it is written as the six characters \u0000, both
// in the column key and in the body.
package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"cairn/server/events/target"
	"cairn/server/netutil/dialtls"
)

// Config contains the addresses of the database and the table for the rows.
type Config struct {
	Addresses   []string // host:port of the server, or of several servers of which one accepts writes
	Database    string
	User        string
	Password    string          // may be empty; never part of an error
	TLS         *dialtls.Config // nil: without TLS
	Schema      string          // of the table; if empty, the user's search_path applies
	Table       string
	CreateTable bool          // create the table if it does not exist
	Timeout     time.Duration // for connecting, and for a batch; 10 s if 0
}

const (
	defaultTimeout = 10 * time.Second
	nameMax        = 63 // bytes of names in PostgreSQL, which truncates longer ones
	closeTimeout   = time.Second
	answerMax      = 1 << 20 // bytes of a message from the server, which has no large ones to send
)

// SQLSTATEs for missing and existing tables, and for rows.
const (
	undefinedTable = "42P01"
	duplicateTable = "42P07"
	uniqueConflict = "23505" // two clients create the table at the same time
	readOnly       = "25006"

	classData  = "22"    // a value that its column cannot contain
	classLimit = "54"    // a value that is too large
	classRule  = "23"    // a constraint that the table's owner has added
	notNull    = "23502" // also a constraint, but of a column that cairn does not know: no event can satisfy it
	viewRule   = "44000"
	raised     = "P0001" // a trigger rejects the row
)

// ofRow reports whether a SQLSTATE refers to the contents of a row.
func ofRow(state string) bool {
	switch {
	case state == notNull:
		return false
	case state == viewRule, state == raised:
		return true
	}
	return strings.HasPrefix(state, classData) || strings.HasPrefix(state, classLimit) || strings.HasPrefix(state, classRule)
}

// Validate reports a problem with the configuration and how to fix it.
func (c Config) Validate() error {
	if len(c.Addresses) == 0 {
		return errors.New("postgres: no address; give the server's, as db.example.com:5432")
	}
	for _, a := range c.Addresses {
		if _, _, err := target.HostPort(a); err != nil {
			return fmt.Errorf("postgres: %w", err)
		}
	}
	for _, n := range []struct {
		what, value string
		required    bool
	}{{"database", c.Database, true}, {"user", c.User, true}, {"table", c.Table, true}, {"schema", c.Schema, false}} {
		switch {
		case n.required && n.value == "":
			return fmt.Errorf("postgres: no %s; give its name", n.what)
		case len(n.value) > nameMax || strings.ContainsRune(n.value, 0):
			return fmt.Errorf("postgres: %q is no name of a %s; give at most %d bytes, none of them 0", n.value, n.what, nameMax)
		}
	}
	if strings.ContainsRune(c.Password, 0) {
		return errors.New("postgres: the password contains a byte 0; give one without")
	}
	if c.Timeout < 0 {
		return errors.New("postgres: the timeout is negative; give a positive one, or 0 for 10 s")
	}
	if c.TLS != nil {
		return c.TLS.Validate()
	}
	return nil
}

// table returns the quoted name.
func (c Config) table() string {
	if c.Schema == "" {
		return quote(c.Table)
	}
	return quote(c.Schema) + "." + quote(c.Table)
}

// quote returns a name as an identifier of SQL. Validate has refused names with NUL.
func quote(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

// CreateSQL returns the statement that creates the table.
func (c Config) CreateSQL() string {
	return "CREATE TABLE " + c.table() + " (id text PRIMARY KEY, event_time timestamptz NOT NULL, bucket text NOT NULL, " +
		"key text NOT NULL, event text NOT NULL, body jsonb NOT NULL)"
}

func (c Config) insertSQL() string {
	return "INSERT INTO " + c.table() + " (id, event_time, bucket, key, event, body) " +
		"VALUES ($1::text, $2::timestamptz, $3::text, $4::text, $5::text, $6::text::jsonb) ON CONFLICT (id) DO NOTHING"
}

// values returns the parameters of insertSQL for a message.
func values(m target.Message) [][]byte {
	eventTime := m.Time.UTC().Truncate(time.Microsecond).Format(time.RFC3339Nano) // the server would round
	return [][]byte{[]byte(m.ID), []byte(eventTime), []byte(m.Bucket), []byte(text(m.Key)), []byte(m.Event), []byte(document(m.Body))}
}

// driver returns the driver's configuration. It uses nothing from the environment or from files of the process's user.
func (c Config) driver() (*pgconn.Config, error) {
	d, err := pgconn.ParseConfig(
		"host=localhost port=5432 user=cairn dbname=cairn sslmode=disable passfile=/dev/null target_session_attrs=read-write")
	if err != nil {
		return nil, err
	}
	d.Database, d.User, d.Password = c.Database, c.User, c.Password
	d.RuntimeParams = map[string]string{"application_name": "cairn", "client_encoding": "UTF8"} // regardless of the defaults of the role or database
	d.ConnectTimeout = c.Timeout / time.Duration(len(c.Addresses)+1)                            // so that a server that does not respond leaves time for the next one, and for a batch
	d.Fallbacks = nil
	for i, a := range c.Addresses {
		to := &pgconn.FallbackConfig{}
		if to.Host, to.Port, err = target.HostPort(a); err != nil {
			return nil, err
		}
		if c.TLS != nil {
			if to.TLSConfig, err = c.TLS.Client(); err != nil {
				return nil, err
			}
			if to.TLSConfig.ServerName == "" {
				to.TLSConfig.ServerName = to.Host
			}
		}
		if i == 0 {
			d.Host, d.Port, d.TLSConfig = to.Host, to.Port, to.TLSConfig
		} else {
			d.Fallbacks = append(d.Fallbacks, to)
		}
	}
	d.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
		f := pgproto3.NewFrontend(r, w)
		f.SetMaxBodyLen(answerMax)
		return f
	}
	return d, nil
}

// Open returns a target. The server need not be reachable: the target connects when it is used, and again after every
// failure.
func Open(c Config) (target.Target, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if c.Timeout == 0 {
		c.Timeout = defaultTimeout
	}
	d, err := c.driver()
	if err != nil {
		return nil, fmt.Errorf("postgres: %w", err)
	}
	return &database{config: c, driver: d, turn: target.NewLock()}, nil
}

type database struct {
	config Config
	driver *pgconn.Config
	turn   *target.Lock   // protects the fields below
	conn   *pgconn.PgConn // nil if there is no connection
}

// Send inserts the batch in one transaction. If a row is rejected because of its contents, Send inserts the rows before
// it in a separate transaction.
func (d *database) Send(ctx context.Context, batch []target.Message) (acked int, err error) {
	if len(batch) == 0 {
		return 0, nil
	}
	if err := d.turn.Acquire(ctx); err != nil {
		return 0, err
	}
	defer d.turn.Release()
	bad, err := d.insert(ctx, batch)
	if state(err) == undefinedTable && d.config.CreateTable {
		if err := d.create(ctx); err != nil {
			d.drop()
			return 0, d.fault(err)
		}
		bad, err = d.insert(ctx, batch)
	}
	if err == nil {
		return len(batch), nil
	}
	if !ofRow(state(err)) {
		d.drop()
		return 0, d.fault(err)
	}
	if bad < 0 && len(batch) > 1 {
		return d.insertEach(ctx, batch)
	}
	if bad > 0 {
		if _, err := d.insert(ctx, batch[:bad]); err != nil {
			d.drop()
			return 0, d.fault(err)
		}
	}
	return max(bad, 0), &target.Rejected{Err: d.fault(err)}
}

// insertEach inserts each message in a separate transaction, up to the first one that is rejected. Constraints that are
// checked at the end of a transaction (DEFERRED) do not show which row violated them.
func (d *database) insertEach(ctx context.Context, batch []target.Message) (acked int, err error) {
	for i := range batch {
		_, err := d.insert(ctx, batch[i:i+1])
		switch {
		case err == nil:
		case ofRow(state(err)):
			return i, &target.Rejected{Err: d.fault(err)}
		default:
			d.drop()
			return i, d.fault(err)
		}
	}
	return len(batch), nil
}

// fault adds the server to an error and, if possible, instructions.
func (d *database) fault(err error) error {
	hint := ""
	switch {
	case state(err) == undefinedTable:
		hint = "; run: " + d.config.CreateSQL()
	case state(err) == readOnly, errors.Is(err, pgconn.ErrReadOnlyConnection):
		hint = "; the server takes no writes, as a standby: give the primary's address, or all of them"
	}
	return fmt.Errorf("postgres: %s: %w%s", d.config.where(), err, hint)
}

func (c Config) where() string { return strings.Join(c.Addresses, ",") }

// state returns the SQLSTATE of an error from the server, or "" for other errors.
func state(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

// insert runs one transaction. After an error, the caller must not rely on any of the rows. bad is the message whose
// insertion failed, or -1 if that is unknown.
func (d *database) insert(ctx context.Context, batch []target.Message) (bad int, err error) {
	ctx, cancel := context.WithTimeout(ctx, d.config.Timeout)
	defer cancel()
	conn, err := d.connected(ctx)
	if err != nil {
		return 0, err
	}
	if err := conn.Exec(ctx, "begin").Close(); err != nil {
		return 0, err
	}
	rows := new(pgconn.Batch)
	insert := d.config.insertSQL()
	for _, m := range batch {
		rows.ExecParams(insert, values(m), nil, nil, nil)
	}
	inserted, err := conn.ExecBatch(ctx, rows).ReadAll()
	bad = slices.IndexFunc(inserted, func(r *pgconn.Result) bool { return r.Err != nil })
	if bad < 0 && len(inserted) < len(batch) {
		bad = len(inserted)
		err = cmp.Or(err, errors.New("the response omits a row of the batch"))
	}
	if err != nil {
		return bad, errors.Join(err, d.endTransaction(ctx, "rollback"))
	}
	return -1, d.endTransaction(ctx, "commit")
}

// endTransaction runs the statement commit or rollback. It closes the connection if the transaction may still be open.
func (d *database) endTransaction(ctx context.Context, statement string) error {
	const idle = 'I' // the status of a connection without a transaction
	results, err := d.conn.Exec(ctx, statement).ReadAll()
	if d.conn.TxStatus() != idle {
		d.drop()
	}
	rolledBack := slices.ContainsFunc(results, func(r *pgconn.Result) bool { return r.CommandTag.String() == "ROLLBACK" })
	if statement == "commit" && rolledBack {
		return errors.New("the server has rolled the transaction back")
	}
	return err
}

// text returns a key in a form that the database can store: invalid UTF-8 becomes U+FFFD, and NUL becomes an escape.
func text(key string) string {
	return strings.ReplaceAll(strings.ToValidUTF8(key, "\uFFFD"), "\x00", `\u0000`)
}

// document returns JSON in a form that jsonb can store. JSON has an escape for NUL that jsonb rejects, so document
// replaces it with the escape's text. It skips pairs of backslashes, because the second backslash starts no escape.
func document(body []byte) string {
	s := string(body)
	if !strings.Contains(s, `\u0000`) {
		return s
	}
	return strings.NewReplacer(`\\`, `\\`, `\u0000`, `\\u0000`).Replace(s)
}

// connected returns the connection. It creates a new one if the last one is closed: the driver closes it when a call is
// interrupted.
func (d *database) connected(ctx context.Context) (*pgconn.PgConn, error) {
	if d.conn != nil && !d.conn.IsClosed() {
		return d.conn, nil
	}
	var err error
	d.conn, err = pgconn.ConnectConfig(ctx, d.driver)
	return d.conn, err
}

// drop closes the connection. The server has rejected something that may succeed on another server.
func (d *database) drop() {
	if d.conn != nil {
		end(d.conn)
		d.conn = nil
	}
}

func (d *database) create(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, d.config.Timeout)
	defer cancel()
	conn, err := d.connected(ctx)
	if err != nil {
		return err
	}
	return createTable(ctx, conn, d.config)
}

func createTable(ctx context.Context, conn *pgconn.PgConn, c Config) error {
	err := conn.Exec(ctx, c.CreateSQL()).Close()
	if s := state(err); s == duplicateTable || s == uniqueConflict {
		return nil // another node has created it first
	}
	return err
}

// Check opens a new connection and lets the server plan the insertion of a row without running it. This requires the
// table, its columns, the unique ID and the permission to insert. Check creates the table if that is enabled.
func (d *database) Check(ctx context.Context) error {
	if err := d.turn.Acquire(ctx); err != nil {
		return err
	}
	d.turn.Release()
	ctx, cancel := context.WithTimeout(ctx, d.config.Timeout)
	defer cancel()
	conn, err := pgconn.ConnectConfig(ctx, d.driver)
	if err != nil {
		if errors.Is(err, pgconn.ErrReadOnlyConnection) {
			return d.fault(err)
		}
		return fmt.Errorf("postgres: %s: %w; see that the server runs and that address, database, user and password are right", d.config.where(), err)
	}
	defer end(conn)
	err = plan(ctx, conn, d.config)
	if state(err) == undefinedTable && d.config.CreateTable {
		if err := createTable(ctx, conn, d.config); err != nil {
			return fmt.Errorf("postgres: %s: the table cannot be created: %w; let the user %q do so, or run: %s", d.config.where(), err, d.config.User, d.config.CreateSQL())
		}
		err = plan(ctx, conn, d.config)
	}
	switch {
	case err == nil:
		return nil
	case state(err) == undefinedTable:
		return d.fault(err)
	default:
		return fmt.Errorf("postgres: %s: rows cannot be inserted into %s: %w; grant INSERT and SELECT on it to the user %q, and see that it is like: %s",
			d.config.where(), d.config.table(), err, d.config.User, d.config.CreateSQL())
	}
}

func plan(ctx context.Context, conn *pgconn.PgConn, c Config) error {
	empty := target.Message{Time: time.Unix(0, 0), Body: []byte("{}")}
	_, err := conn.ExecParams(ctx, "EXPLAIN "+c.insertSQL(), values(empty), nil, nil, nil).Close()
	return err
}

// end closes the connection in an orderly way if this is possible immediately.
func end(conn *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = conn.Close(ctx) // nothing is in progress, so an error does not matter
}

func (d *database) Close() error {
	d.turn.Close()
	defer d.turn.Release()
	d.drop()
	return nil
}
