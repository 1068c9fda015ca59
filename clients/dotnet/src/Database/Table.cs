namespace Sorcha.PeerNetwork;

/// <summary>A table in the application's database. They are the same in all client libraries; clients/README.md describes them.</summary>
internal sealed record Table(string Name, string Columns)
{
    public static readonly Table Ids = new("sorcha_processed", "id CHAR(64) PRIMARY KEY");
    public static readonly Table Cursors = new("sorcha_processed_by", "id CHAR(64), cursor_name TEXT, PRIMARY KEY (id, cursor_name)");
    public static readonly Table Keys =
        new("sorcha_processed_keys", "key_hash TEXT, cursor_name TEXT, published_ms BIGINT NOT NULL, PRIMARY KEY (key_hash, cursor_name)");
    public static readonly Table Stamps =
        new("sorcha_processed_at", "id TEXT NOT NULL, cursor_name TEXT NOT NULL, processed_ms BIGINT NOT NULL, PRIMARY KEY (id, cursor_name)");

    /// <summary>The tables in which these transactions are recorded.</summary>
    public static Table[] ListFor(IEnumerable<Transaction> transactions) =>
        transactions.Any(each => each.KeyHash is not null) ? [Ids, Cursors, Keys] : [Ids, Cursors];
}
