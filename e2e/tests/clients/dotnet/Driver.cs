// As much of a System.Data.Common driver as the library uses.
#nullable disable
using System.Collections;
using System.Data;
using System.Data.Common;

sealed class DatabaseException(string message, string state = null) : DbException(message)
{
    public override string SqlState => state;
}

sealed class DataSource(string url) : DbDataSource
{
    public override string ConnectionString => url;
    protected override DbConnection CreateDbConnection() => Postgres.Open(url);
}

/// <summary>A connection that passes each statement with its values to a function, which returns the number of changed rows and the first text.</summary>
sealed class Driver(Func<string, object[], (int Rows, string Text)> execute, Action close = null) : DbConnection
{
    public override string ConnectionString { get; set; }
    public override string Database => "";
    public override string DataSource => "";
    public override string ServerVersion => "";
    public override ConnectionState State => ConnectionState.Open;
    public DbTransaction OpenTransaction { get; set; }
    public int Execute(string sql, object[] values) => execute(sql, values).Rows;
    public string Query(string sql, object[] values) => execute(sql, values).Text;
    public override void ChangeDatabase(string name) => throw new NotSupportedException();
    public override void Open() { }
    public override void Close() { }
    protected override void Dispose(bool disposing) => close?.Invoke();
    protected override DbCommand CreateDbCommand() => new Command(this);

    protected override DbTransaction BeginDbTransaction(IsolationLevel level)
    {
        Execute("BEGIN", []);
        return OpenTransaction = new DatabaseTransaction(this);
    }
}

sealed class DatabaseTransaction(Driver database) : DbTransaction
{
    public override IsolationLevel IsolationLevel => IsolationLevel.Unspecified;
    protected override DbConnection DbConnection => database.OpenTransaction == this ? database : null;
    public override void Commit() => End("COMMIT");
    public override void Rollback() => End("ROLLBACK");

    protected override void Dispose(bool disposing)
    {
        if (DbConnection is not null)
        {
            Rollback();
        }
    }

    private void End(string statement)
    {
        database.Execute(statement, []);
        database.OpenTransaction = null;
    }
}

sealed class Command(Driver database) : DbCommand
{
    public override string CommandText { get; set; }
    public override int CommandTimeout { get; set; }
    public override CommandType CommandType { get; set; }
    public override bool DesignTimeVisible { get; set; }
    public override UpdateRowSource UpdatedRowSource { get; set; }
    protected override DbConnection DbConnection { get; set; }
    protected override DbTransaction DbTransaction { get; set; }
    protected override DbParameterCollection DbParameterCollection { get; } = new Parameters();
    public override void Cancel() { }
    public override void Prepare() { }
    public override object ExecuteScalar() => (object)database.Query(CommandText, Bind()) ?? DBNull.Value;
    public override int ExecuteNonQuery() => database.Execute(CommandText, Bind());
    protected override DbDataReader ExecuteDbDataReader(CommandBehavior behavior) => throw new NotSupportedException();
    protected override DbParameter CreateDbParameter() => new Parameter();

    // Microsoft.Data.Sqlite demands the transaction, too.
    private object[] Bind() => Transaction != database.OpenTransaction
        ? throw new InvalidOperationException("the command is not in the open transaction")
        : [.. Parameters.Cast<DbParameter>().OrderBy(each => each.ParameterName).Select(each => each.Value)];
}

sealed class Parameter : DbParameter
{
    public override DbType DbType { get; set; }
    public override ParameterDirection Direction { get; set; }
    public override bool IsNullable { get; set; }
    public override string ParameterName { get; set; }
    public override int Size { get; set; }
    public override string SourceColumn { get; set; }
    public override bool SourceColumnNullMapping { get; set; }
    public override object Value { get; set; }
    public override void ResetDbType() { }
}

sealed class Parameters : DbParameterCollection
{
    private readonly ArrayList all = [];

    public override int Count => all.Count;
    public override object SyncRoot => all;
    public override int Add(object value) => all.Add(value);
    public override IEnumerator GetEnumerator() => all.GetEnumerator();
    public override void AddRange(Array values) => throw new NotSupportedException();
    public override void Clear() => throw new NotSupportedException();
    public override bool Contains(object value) => throw new NotSupportedException();
    public override bool Contains(string value) => throw new NotSupportedException();
    public override void CopyTo(Array array, int index) => throw new NotSupportedException();
    public override int IndexOf(object value) => throw new NotSupportedException();
    public override int IndexOf(string name) => throw new NotSupportedException();
    public override void Insert(int index, object value) => throw new NotSupportedException();
    public override void Remove(object value) => throw new NotSupportedException();
    public override void RemoveAt(int index) => throw new NotSupportedException();
    public override void RemoveAt(string name) => throw new NotSupportedException();
    protected override DbParameter GetParameter(int index) => throw new NotSupportedException();
    protected override DbParameter GetParameter(string name) => throw new NotSupportedException();
    protected override void SetParameter(int index, DbParameter value) => throw new NotSupportedException();
    protected override void SetParameter(string name, DbParameter value) => throw new NotSupportedException();
}
