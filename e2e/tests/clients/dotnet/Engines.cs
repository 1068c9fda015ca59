// The system's SQLite and PostgreSQL libraries, so that the worker needs no packages. Parameters are @p1, @p2 and so on.
using System.Runtime.InteropServices;

static class Sqlite
{
    private const string Library = "libsqlite3.so.0";
    private const int Row = 100;
    private const int Done = 101;
    /// <summary>SQLITE_TRANSIENT: SQLite copies the text.</summary>
    private const nint Transient = -1;

    public static Driver Open(string path)
    {
        sqlite3_open(path, out var database);
        sqlite3_busy_timeout(database, 60_000);
        return new Driver((sql, values) =>
        {
            sqlite3_prepare_v2(database, sql == "BEGIN" ? "BEGIN IMMEDIATE" : sql, -1, out var statement, 0);
            foreach (var (index, value) in values.Index())
            {
                var place = sqlite3_bind_parameter_index(statement, $"@p{index + 1}");
                _ = value is long number
                    ? sqlite3_bind_int64(statement, place, number)
                    : sqlite3_bind_text(statement, place, (string)value, -1, Transient);
            }
            var error = sqlite3_step(statement) is Row or Done ? null : Marshal.PtrToStringUTF8(sqlite3_errmsg(database));
            var text = Marshal.PtrToStringUTF8(sqlite3_column_text(statement, 0));
            sqlite3_finalize(statement);
            return error is null ? (sqlite3_changes(database), text) : throw new DatabaseException($"{sql}: {error}");
        });
    }

    [DllImport(Library)] private static extern int sqlite3_open(string path, out nint database);
    [DllImport(Library)] private static extern int sqlite3_busy_timeout(nint database, int milliseconds);
    [DllImport(Library)] private static extern int sqlite3_prepare_v2(nint database, string sql, int bytes, out nint statement, nint tail);
    [DllImport(Library)] private static extern int sqlite3_bind_parameter_index(nint statement, string name);
    [DllImport(Library)] private static extern int sqlite3_bind_int64(nint statement, int place, long value);
    [DllImport(Library)] private static extern int sqlite3_bind_text(nint statement, int place, string value, int bytes, nint release);
    [DllImport(Library)] private static extern int sqlite3_step(nint statement);
    [DllImport(Library)] private static extern nint sqlite3_column_text(nint statement, int column);
    [DllImport(Library)] private static extern int sqlite3_finalize(nint statement);
    [DllImport(Library)] private static extern int sqlite3_changes(nint database);
    [DllImport(Library)] private static extern nint sqlite3_errmsg(nint database);
}

static class Postgres
{
    private const string Library = "libpq.so.5";
    private const int CommandOk = 1;
    private const int TuplesOk = 2;
    private const int SqlStateField = 'C';
    // The types as which Npgsql sends a long and a string.
    private const uint BigInt = 20;
    private const uint Text = 25;

    public static Driver Open(string url)
    {
        var connection = PQconnectdb(url);
        return new Driver((sql, values) =>
        {
            uint[] types = [.. values.Select(value => value is long ? BigInt : Text)];
            var result = PQexecParams(connection, sql.Replace("@p", "$"), values.Length, types, [.. values.Select(value => $"{value}")], 0, 0, 0);
            var (status, rows) = (PQresultStatus(result), Marshal.PtrToStringUTF8(PQcmdTuples(result)));
            var text = status == TuplesOk && PQgetisnull(result, 0, 0) == 0 ? Marshal.PtrToStringUTF8(PQgetvalue(result, 0, 0)) : null;
            var state = Marshal.PtrToStringUTF8(PQresultErrorField(result, SqlStateField));
            PQclear(result);
            return status is CommandOk or TuplesOk
                ? (int.Parse($"0{rows}"), text)
                : throw new DatabaseException($"{sql}: {Marshal.PtrToStringUTF8(PQerrorMessage(connection))}", state);
        }, () => PQfinish(connection));
    }

    [DllImport(Library)] private static extern nint PQconnectdb(string url);
    [DllImport(Library)] private static extern nint PQexecParams(nint connection, string sql, int count, uint[] types, string[] values, nint lengths, nint formats, int format);
    [DllImport(Library)] private static extern int PQresultStatus(nint result);
    [DllImport(Library)] private static extern nint PQcmdTuples(nint result);
    [DllImport(Library)] private static extern void PQclear(nint result);
    [DllImport(Library)] private static extern int PQgetisnull(nint result, int row, int column);
    [DllImport(Library)] private static extern nint PQgetvalue(nint result, int row, int column);
    [DllImport(Library)] private static extern nint PQresultErrorField(nint result, int field);
    [DllImport(Library)] private static extern void PQfinish(nint connection);
    [DllImport(Library)] private static extern nint PQerrorMessage(nint connection);
}
