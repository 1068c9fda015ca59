# Alerts for peers, networks and the operator, as a rules file of Prometheus: name it under `rule_files`, or let the chart
# install it (`monitoring.alerts`). Every alert has a section in docs/runbooks.md.
#
# Peers are named by `sorcha_peer_info`, so that it does not matter how they are found and scraped.
groups:
- name: sorcha-peers
  rules:
  # The codes of which a peer has only muted problems. The metric names no subject, so one unmuted problem keeps the code's alerts on.
  - record: sorcha:peer_problems_muted
    expr: |
      sum by (job, instance, code) (
        sorcha_peer_problems{muted="true"} > 0 unless on (job, instance, code) sorcha_peer_problems{muted="false"} > 0
      ) * on (job, instance) group_left (network) sorcha_peer_info
  - alert: SorchaPeerDown
    expr: |
      (up == 0) * on (job, instance) group_left (network)
        topk by (job, instance) (1, max by (job, instance, network) (last_over_time(sorcha_peer_info[1d])))
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A peer does not answer.
      description: >-
        The peer at {{ $labels.instance }}{{ with $labels.pod }} ({{ . }}){{ end }} of network {{ $labels.network }} has not
        answered Prometheus for 5 minutes.
      runbook_url: docs/runbooks.md#sorchapeerdown
  - alert: SorchaPeerStuck
    expr: |
      (sorcha_peer_driver_up == 0) * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="PeerStuck"}
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: A peer's main loop is stuck.
      description: >-
        The main loop of peer {{ $labels.name }} of network {{ $labels.network }} has not answered for 2 minutes, though its
        process runs.
      runbook_url: docs/runbooks.md#sorchapeerstuck
  - alert: SorchaPeerRestarts
    expr: (changes(sorcha_peer_incarnation[30m]) >= 3) * on (job, instance) group_left (network, name) sorcha_peer_info
    labels: {severity: warning}
    annotations:
      summary: A peer keeps restarting.
      description: >-
        Peer {{ $labels.name }} of network {{ $labels.network }} has started {{ $value }} times within 30 minutes.
      runbook_url: docs/runbooks.md#sorchapeerrestarts
  - alert: SorchaPeerNoLinks
    expr: |
      (sorcha_peer_state{state="offline"} == 1) * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code=~"NoLinks|PeerRemoved|CertificateInvalid"}
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: A peer has no link to any other.
      description: >-
        Peer {{ $labels.name }} of network {{ $labels.network }} has had no link for 2 minutes: it can neither send nor receive
        transactions.
      runbook_url: docs/runbooks.md#sorchapeernolinks
  - alert: SorchaPeerFewLinks
    expr: |
      (sorcha_peer_peers_linked and on (job, instance) sorcha_peer_state{state="degraded"} == 1)
        * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="FewLinks"}
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: A peer has too few links.
      description: >-
        Peer {{ $labels.name }} of network {{ $labels.network }} has had too few links for 30 minutes. It now has {{ $value }}.
      runbook_url: docs/runbooks.md#sorchapeerfewlinks
  - alert: SorchaPeerIdentityShared
    expr: |
      (sorcha_peer_identity_shared == 1) * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="DuplicateIdentity"}
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: Two processes run as one peer.
      description: >-
        Another process runs with the certificate of peer {{ $labels.name }} of network {{ $labels.network }}.
      runbook_url: docs/runbooks.md#sorchapeeridentityshared
  - alert: SorchaPeerTransactionsNotDelivered
    expr: |
      (sorcha_peer_outbox_oldest_age_seconds > 900 and on (job, instance) sorcha_peer_peers_known > 0)
        * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="TransactionsNotDelivered"}
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: Accepted transactions reach no other peer.
      description: >-
        Peer {{ $labels.name }} of network {{ $labels.network }} accepted a transaction {{ $value | humanizeDuration }} ago, and
        no other peer has confirmed it yet.
      runbook_url: docs/runbooks.md#sorchapeertransactionsnotdelivered
  # The only peer of a network keeps every transaction in its outbox.
  - alert: SorchaPeerOutboxGrows
    expr: |
      (sorcha_peer_outbox_transactions > 1000 and deriv(sorcha_peer_outbox_transactions[10m]) > 0)
        * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) (sorcha_peer_peers_known == 0 and on (job, instance) sorcha_peer_state{state="online"} == 1)
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: A peer's outbox keeps growing.
      description: >-
        Peer {{ $labels.name }} of network {{ $labels.network }} has {{ $value }} transactions that no other peer has confirmed,
        and the number is growing.
      runbook_url: docs/runbooks.md#sorchapeeroutboxgrows
  - alert: SorchaPeerRefusesSubmissions
    expr: |
      (sum by (job, instance) (rate(sorcha_peer_transactions_refused_total{reason=~"busy|store|unsigned"}[5m])) * 60 > 0)
        * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code=~"PeerOverloaded|StoreRefuses"}
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A peer refuses submissions.
      description: >-
        Peer {{ $labels.name }} of network {{ $labels.network }} refuses {{ printf "%.1f" $value }} valid submissions per minute.
      runbook_url: docs/runbooks.md#sorchapeerrefusessubmissions
  - alert: SorchaPeerQuarantine
    expr: |
      (sorcha_peer_quarantine_transactions > 0) * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="TransactionsQuarantined"}
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: Transactions are quarantined because their signer is untrusted.
      description: >-
        Peer {{ $labels.name }} of network {{ $labels.network }} has quarantined transactions because it does not trust their
        signer. Transactions affected: {{ $value }}.
      runbook_url: docs/runbooks.md#sorchapeerquarantine
  - alert: SorchaPeerStoreRefuses
    expr: |
      (sorcha_peer_store_writable == 0) * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="StoreRefuses"}
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: A peer cannot write to its store.
      description: >-
        The store of peer {{ $labels.name }} of network {{ $labels.network }} has refused all transactions for a minute.
      runbook_url: docs/runbooks.md#sorchapeerstorerefuses
  - alert: SorchaPeerDiskNearlyFull
    expr: |
      (sorcha_peer_store_device_free_bytes / sorcha_peer_store_device_size_bytes < 0.1)
        * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="DiskNearlyFull"}
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The disk of a peer's store is nearly full.
      description: >-
        {{ $value | humanizePercentage }} of the disk is free at peer {{ $labels.name }} of network {{ $labels.network }}.
      runbook_url: docs/runbooks.md#sorchapeerdisknearlyfull
  - alert: SorchaPeerDiskFillsUp
    expr: |
      (sorcha_peer_store_device_free_bytes / -(deriv(sorcha_peer_store_device_free_bytes[6h]) < 0) < 86400)
        * on (job, instance) group_left (network, name) sorcha_peer_info
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: The disk of a peer's store will be full within a day.
      description: >-
        At the recent rate, the disk of peer {{ $labels.name }} of network {{ $labels.network }} will be full in
        {{ $value | humanizeDuration }}.
      runbook_url: docs/runbooks.md#sorchapeerdiskfillsup
  - alert: SorchaPeerStoreSlow
    expr: |
      (rate(sorcha_peer_store_commit_seconds_total[5m]) / rate(sorcha_peer_store_commits_total[5m]) > 0.25)
        * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="PeerOverloaded"}
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: A peer's disk is slow.
      description: >-
        At peer {{ $labels.name }} of network {{ $labels.network }}, a write to disk takes {{ $value | humanizeDuration }} on
        average.
      runbook_url: docs/runbooks.md#sorchapeerstoreslow
  - alert: SorchaPeerCertificateNotRenewed
    expr: |
      (sorcha_peer_certificate_expiry_timestamp_seconds - time()
          < 0.25 * (sorcha_peer_certificate_expiry_timestamp_seconds - sorcha_peer_certificate_begin_timestamp_seconds))
        * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="CertificateEnds"}
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: A peer's certificate should have been renewed.
      description: >-
        The certificate of peer {{ $labels.name }} of network {{ $labels.network }} expires in {{ $value | humanizeDuration }}, and
        was not renewed.
      runbook_url: docs/runbooks.md#sorchapeercertificatenotrenewed
  - alert: SorchaPeerCertificateEnds
    expr: |
      (sorcha_peer_certificate_expiry_timestamp_seconds - time()
          < 0.05 * (sorcha_peer_certificate_expiry_timestamp_seconds - sorcha_peer_certificate_begin_timestamp_seconds))
        * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code=~"CertificateEnds|CertificateInvalid"}
    labels: {severity: critical}
    annotations:
      summary: A peer will lose all its links because its certificate is expiring.
      description: >-
        The certificate of peer {{ $labels.name }} of network {{ $labels.network }}
        {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}.
      runbook_url: docs/runbooks.md#sorchapeercertificateends
  - alert: SorchaMemberAway
    expr: |
      min by (network, member) (
        sorcha_peer_member_away_seconds * on (job, instance) group_left (network) sorcha_peer_info) > 86400
        unless on (network) sorcha:peer_problems_muted{code="PeerAway"}
    labels: {severity: warning}
    annotations:
      summary: A peer has been unreachable for a day.
      description: >-
        Peer {{ $labels.member }} of network {{ $labels.network }} has been unreachable for {{ $value | humanizeDuration }}.
      runbook_url: docs/runbooks.md#sorchamemberaway
  # The problems of the members that Prometheus does not scrape itself, from the reports of the last ten minutes. One series stands
  # for all peers that have such a report, and a mute at any of them applies.
  - record: sorcha:member_problems
    expr: |
      max by (network, member, code, severity) (
        (sorcha_member_problems{muted="false"} and on (job, instance, member) time() - sorcha_member_reported_timestamp_seconds < 600)
          * on (job, instance) group_left (network) sorcha_peer_info
      ) unless on (network, member, code) (
        (sorcha_member_problems{muted="true"} unless on (job, instance, member, code) sorcha_member_problems{muted="false"})
          * on (job, instance) group_left (network) sorcha_peer_info
          and on (job, instance, member) time() - sorcha_member_reported_timestamp_seconds < 600
      ) unless on (network, member) label_replace(sorcha_peer_info, "member", "$1", "name", "(.*)")
  - alert: SorchaMemberFailing
    expr: sum by (network, member, code) (sorcha:member_problems{severity="error"})
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: A machine reports an error.
      description: >-
        Peer {{ $labels.member }} of network {{ $labels.network }} has had the error {{ $labels.code }} for 5 minutes. Run
        sorcha-peer status --all for the next step.
      runbook_url: docs/runbooks.md#sorchamemberfailing
  - alert: SorchaMemberProblem
    expr: |
      sum by (network, member, code) (sorcha:member_problems)
        unless on (network, member, code) ALERTS{alertname="SorchaMemberFailing", alertstate="firing"}
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A machine reports a problem.
      description: >-
        Peer {{ $labels.member }} of network {{ $labels.network }} has had the problem {{ $labels.code }} for 15 minutes. Run
        sorcha-peer status --all for the next step.
      runbook_url: docs/runbooks.md#sorchamemberproblem
  # Two offices may share different private registers with a member, so the larger count of both applies.
  - alert: SorchaMemberBehind
    expr: |
      max by (network, member) (
        (sorcha_member_behind and on (job, instance, member) sorcha_peer_member_away_seconds == 0)
          * on (job, instance) group_left (network) sorcha_peer_info
      ) > 1000
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: A connected machine does not catch up.
      description: >-
        Peer {{ $labels.member }} of network {{ $labels.network }} has lacked more than 1000 transactions for an hour. It now
        lacks {{ $value }}.
      runbook_url: docs/runbooks.md#sorchamemberbehind
  # A range of 15 minutes also matches a series that has just begun. The offset requires a sample from before that range.
  - alert: SorchaSubscriberBehind
    expr: |
      (min_over_time(sorcha_peer_cursor_behind_transactions[15m]) > 1000
          and delta(sorcha_peer_cursor_behind_transactions[15m]) >= 0
          and last_over_time(sorcha_peer_cursor_behind_transactions[15m] offset 15m))
        * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="CursorBehind"}
    labels: {severity: warning}
    annotations:
      summary: An application does not keep up with the transactions.
      description: >-
        The subscriber of cursor {{ $labels.cursor }} at peer {{ $labels.name }} of network {{ $labels.network }} has been more
        than 1000 transactions behind for 15 minutes, and is not catching up.
      runbook_url: docs/runbooks.md#sorchasubscriberbehind
  - alert: SorchaTransactionsParked
    expr: |
      max by (namespace, network, cursor) (
        sorcha_peer_cursor_parked_transactions * on (job, instance) group_left (network) sorcha_peer_info
          unless on (job, instance) sorcha:peer_problems_muted{code="CursorParked"}) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: An application has given up on transactions that keep failing.
      description: >-
        Cursor {{ $labels.cursor }} of network {{ $labels.network }} has parked transactions that keep failing. Transactions
        affected: {{ $value }}.
      runbook_url: docs/runbooks.md#sorchatransactionsparked
  - alert: SorchaApplicationCertificateEnds
    expr: |
      (sorcha_peer_applications_certificate_not_after_timestamp_seconds - time() < 30 * 86400)
        * on (job, instance) group_left (network, name) sorcha_peer_info
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: The certificate that a peer presents to applications expires soon.
      description: >-
        The certificate for applications of peer {{ $labels.name }} of network {{ $labels.network }}
        {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}.
      runbook_url: docs/runbooks.md#sorchaapplicationcertificateends
  - alert: SorchaPeerClockWrong
    expr: |
      (abs(sorcha_peer_clock_timestamp_seconds - timestamp(sorcha_peer_clock_timestamp_seconds)) > 5)
        * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="ClockWrong"}
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A peer's clock is wrong.
      description: >-
        The clock of peer {{ $labels.name }} of network {{ $labels.network }} differs by {{ $value | humanizeDuration }} from the
        clock of Prometheus.
      runbook_url: docs/runbooks.md#sorchapeerclockwrong
  - alert: SorchaPeerClockFarOff
    expr: |
      (abs(sorcha_peer_clock_offset_seconds) > 240) * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="ClockWrong"}
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: A peer's clock is so wrong that transactions are held back, or soon will be.
      description: >-
        The clock of peer {{ $labels.name }} of network {{ $labels.network }} differs by {{ $value | humanizeDuration }} from the
        clocks of its linked peers. Transactions are held back once the difference reaches 5 minutes.
      runbook_url: docs/runbooks.md#sorchapeerclockfaroff
  - alert: SorchaPeerBansOthers
    expr: |
      (sum by (job, instance) (increase(sorcha_peer_bans_total{by="evidence"}[15m])) > 0)
        * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="PeerBanned"}
    labels: {severity: warning}
    annotations:
      summary: A peer has banned peers for invalid data.
      description: >-
        Peer {{ $labels.name }} of network {{ $labels.network }} has banned other peers for protocol violations. Bans in the last
        15 minutes: {{ printf "%.0f" $value }}.
      runbook_url: docs/runbooks.md#sorchapeerbansothers
  - alert: SorchaPeerFilesNearlyOut
    expr: |
      (process_open_fds / process_max_fds > 0.8) * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="PeerOverloaded"}
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A peer is near its open file limit.
      description: >-
        Peer {{ $labels.name }} of network {{ $labels.network }} uses {{ $value | humanizePercentage }} of the files and
        connections that it may have open.
      runbook_url: docs/runbooks.md#sorchapeerfilesnearlyout
  - alert: SorchaPrivateRegisterSingleHolder
    expr: |
      (sorcha_peer_private_registers{condition="single_holder"} > 0)
        * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="RegisterSingleHolder"}
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: A private register has only one member.
      description: >-
        Peer {{ $labels.name }} of network {{ $labels.network }} is the only member of a private register, so its disk holds the
        only copy. Registers affected: {{ $value }}.
      runbook_url: docs/runbooks.md#sorchaprivateregistersingleholder
  - alert: SorchaPrivateRegisterUnlinked
    expr: |
      (sorcha_peer_private_registers{condition="unlinked"} > 0)
        * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="RegisterNotShared"}
    for: 15m
    labels: {severity: critical}
    annotations:
      summary: A peer reaches no other member of a private register.
      description: >-
        Peer {{ $labels.name }} of network {{ $labels.network }} has had no link to any other member of a private register for 15
        minutes. Registers affected: {{ $value }}.
      runbook_url: docs/runbooks.md#sorchaprivateregisterunlinked
  - alert: SorchaPrivateRegisterConflict
    expr: |
      (sorcha_peer_private_registers{condition="conflict"} > 0)
        * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="RegisterConflict"}
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Two private registers have the same name.
      description: >-
        Peer {{ $labels.name }} of network {{ $labels.network }} has a private register with the same name as another register.
        Registers affected: {{ $value }}.
      runbook_url: docs/runbooks.md#sorchaprivateregisterconflict
  # Where an operator runs the backup, SorchaNetworkNotBackedUp watches it.
  - alert: SorchaPeerBackupTooOld
    expr: |
      (time() - max_over_time(sorcha_peer_backup_completed_timestamp_seconds[1d])
        > 3 * (max_over_time(sorcha_peer_backup_interval_seconds[1d]) > 0) + 60
        unless on (namespace) sorcha_operator_network_peers_wanted)
        * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="BackupFails"}
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A peer's backup is too old.
      description: >-
        The last backup of peer {{ $labels.name }} of network {{ $labels.network }} is older than three backup intervals plus 15
        minutes.
      runbook_url: docs/runbooks.md#sorchapeerbackuptooold
  - alert: SorchaBackupNotWhole
    expr: |
      (sorcha_peer_backup_problems > 0 unless on (namespace) sorcha_operator_network_peers_wanted)
        * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="BackupNotWhole"}
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A backup is not whole.
      description: >-
        A restore from the backup of peer {{ $labels.name }} of network {{ $labels.network }} may not bring everything back.
        Problems: {{ $value }}.
      runbook_url: docs/runbooks.md#sorchabackupnotwhole
  - alert: SorchaBackupKeepsErasedBodies
    expr: |
      (sorcha_peer_backup_locked_objects > 0) * on (job, instance) group_left (network, name) sorcha_peer_info
        unless on (job, instance) sorcha:peer_problems_muted{code="BackupNotWhole"}
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A backup cannot drop erased bodies.
      description: >-
        Erased transaction bodies cannot be deleted from the backup of peer {{ $labels.name }} of network {{ $labels.network }}.
        Locked objects: {{ $value }}.
      runbook_url: docs/runbooks.md#sorchabackupkeepserasedbodies
  # Peers without any link have their own alert; that includes banned and revoked peers. Networks in different namespaces may have
  # the same name.
  - alert: SorchaNetworkPartitionSuspected
    expr: |
      count by (namespace, network) (count by (namespace, network, name) (
        sorcha_peer_info and on (job, instance) sorcha_peer_state{state=~"online|degraded"} == 1
      )) - on (namespace, network) min by (namespace, network) (
        (sorcha_peer_peers_known and on (job, instance) sorcha_peer_state{state=~"online|degraded"} == 1)
          * on (job, instance) group_left (network) sorcha_peer_info
      ) - 1 > 0
    for: 3m
    labels: {severity: critical}
    annotations:
      summary: A network seems to be partitioned.
      description: >-
        Peers of network {{ $labels.network }}{{ with $labels.namespace }} in namespace {{ . }}{{ end }} are running, but do not
        all know each other. Running peers that are unknown to another peer: {{ $value }}.
      runbook_url: docs/runbooks.md#sorchanetworkpartitionsuspected
  # A problem is left out only while its own alert is active, so that it alerts once and is never missed. An alert that waits for 15
  # minutes or more counts while it is pending. PeerAway has SorchaPeerDown and SorchaMemberAway: a laptop may be off for the night.
  - alert: SorchaPeerProblem
    expr: |
      max by (namespace, network, code) (
        (
          sorcha_peer_problems{muted="false", code!="PeerAway"} > 0
          unless (sorcha_peer_problems{code="PeerStuck"} and on (job, instance) ALERTS{alertname="SorchaPeerStuck", alertstate="firing"})
          unless (sorcha_peer_problems{code=~"NoLinks|PeerRemoved|PeerBanned|CertificateInvalid"}
            and on (job, instance) ALERTS{alertname="SorchaPeerNoLinks", alertstate="firing"})
          unless (sorcha_peer_problems{code="FewLinks"} and on (job, instance) ALERTS{alertname="SorchaPeerFewLinks"})
          unless (sorcha_peer_problems{code="DuplicateIdentity"}
            and on (job, instance) ALERTS{alertname="SorchaPeerIdentityShared", alertstate="firing"})
          unless (sorcha_peer_problems{code="TransactionsNotDelivered"}
            and on (job, instance) ALERTS{alertname="SorchaPeerTransactionsNotDelivered", alertstate="firing"})
          unless (sorcha_peer_problems{code=~"PeerOverloaded|StoreRefuses"}
            and on (job, instance) ALERTS{alertname="SorchaPeerRefusesSubmissions", alertstate="firing"})
          unless (sorcha_peer_problems{code="TransactionsQuarantined"} and on (job, instance) ALERTS{alertname="SorchaPeerQuarantine"})
          unless (sorcha_peer_problems{code="StoreRefuses"}
            and on (job, instance) ALERTS{alertname="SorchaPeerStoreRefuses", alertstate="firing"})
          unless (sorcha_peer_problems{code="DiskNearlyFull"}
            and on (job, instance) ALERTS{alertname="SorchaPeerDiskNearlyFull", alertstate="firing"})
          unless (sorcha_peer_problems{code="CertificateEnds"} and on (job, instance) ALERTS{alertname="SorchaPeerCertificateNotRenewed"})
          unless (sorcha_peer_problems{code=~"CertificateEnds|CertificateInvalid"}
            and on (job, instance) ALERTS{alertname="SorchaPeerCertificateEnds"})
          unless (sorcha_peer_problems{code="CursorBehind"} and on (job, instance) ALERTS{alertname="SorchaSubscriberBehind"})
          unless (sorcha_peer_problems{code="ClockWrong"}
            and on (job, instance) ALERTS{alertname="SorchaPeerClockWrong", alertstate="firing"})
          unless (sorcha_peer_problems{code="ClockWrong"}
            and on (job, instance) ALERTS{alertname="SorchaPeerClockFarOff", alertstate="firing"})
          unless (sorcha_peer_problems{code="RegisterSingleHolder"}
            and on (job, instance) ALERTS{alertname="SorchaPrivateRegisterSingleHolder"})
          unless (sorcha_peer_problems{code="RegisterNotShared"} and on (job, instance) ALERTS{alertname="SorchaPrivateRegisterUnlinked"})
          unless (sorcha_peer_problems{code="RegisterConflict"}
            and on (job, instance) ALERTS{alertname="SorchaPrivateRegisterConflict", alertstate="firing"})
          unless (sorcha_peer_problems{code="BackupFails"} and on (job, instance) ALERTS{alertname="SorchaPeerBackupTooOld"})
          unless (sorcha_peer_problems{code="BackupNotWhole"} and on (job, instance) ALERTS{alertname="SorchaBackupNotWhole"})
          unless (sorcha_peer_problems{code="BackupNotWhole"} and on (job, instance) ALERTS{alertname="SorchaBackupKeepsErasedBodies"})
          unless (sorcha_peer_problems{code="PartnerNotLinked"}
            and on (namespace) ALERTS{alertname="SorchaNetworkPartnerNotLinked", alertstate="firing"})
          unless (sorcha_peer_problems{code=~"BackupFails|BackupNotWhole"} and on (namespace) ALERTS{alertname="SorchaNetworkNotBackedUp"})
          unless (sorcha_peer_problems{code="AuthorityEnds"} and on (namespace) ALERTS{alertname="SorchaNetworkAuthorityEnds"})
        ) * on (job, instance) group_left (network) sorcha_peer_info)
        unless on (namespace, network, code)
          label_replace(ALERTS{alertname="SorchaTransactionsParked", alertstate="firing"}, "code", "CursorParked", "", "")
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A peer reports a problem that no other alert covers.
      description: >-
        Network {{ $labels.network }} has had the problem {{ $labels.code }} for 15 minutes. Run sorcha-peer status --all for the
        next step.
      runbook_url: docs/runbooks.md#sorchapeerproblem
- name: sorcha-availability
  rules:
  # 1 while a peer can accept a transaction and pass it on. A network whose peers have all vanished counts as 0 for a day.
  - record: sorcha:network_available
    expr: |
      max by (namespace, network) (
        sorcha_peer_info
          and on (job, instance) sorcha_peer_state{state=~"online|degraded"} == 1
          and on (job, instance) sorcha_peer_store_writable == 1
          and on (job, instance) sorcha_peer_driver_up == 1
      ) or 0 * max by (namespace, network) (last_over_time(sorcha_peer_info[1d]))
  # Three cases. The operator counts no ready peer. Or the peers of a degraded network have vanished: the operator does not count while
  # the manifest is invalid. Or no operator reports, and all targets of the network are down.
  - alert: SorchaNetworkDown
    expr: |
      max by (namespace, network) (sorcha_operator_network_peers_wanted > 0 and sorcha_operator_network_peers_ready == 0)
      or (
        max by (namespace, network) (sorcha_operator_network_peers_wanted > 0 and sorcha_operator_network_degraded == 1)
          and on (namespace, network) sorcha:network_available == 0
          unless on (namespace, network) sorcha_peer_info
      ) or (
        max by (namespace, network) (last_over_time(sorcha_peer_info[1d]) and on (job, instance) up == 0)
          unless on (namespace, network) sorcha_peer_info
          unless on (namespace) sorcha_operator_network_peers_wanted
      )
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: A network has no available peer.
      description: >-
        No peer of network {{ $labels.network }}{{ with $labels.namespace }} in namespace {{ . }}{{ end }} has been available for
        2 minutes.
      runbook_url: docs/runbooks.md#sorchanetworkdown
- name: sorcha-operator
  rules:
  # The codes of which a network has only muted problems.
  - record: sorcha:network_problems_muted
    expr: |
      sum by (namespace, network, code) (sorcha_operator_network_problems{muted="true"} > 0)
        unless on (namespace, network, code) sorcha_operator_network_problems{muted="false"} > 0
  - alert: SorchaOperatorGone
    expr: |
      max by (job) (last_over_time(sorcha_operator_leader[1d])) unless on (job) sorcha_operator_leader == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The operator has no leader.
      description: >-
        No replica of the operator {{ $labels.job }} has been leader for 5 minutes: peers still run, but nothing is repaired, changed
        or renewed.
      runbook_url: docs/runbooks.md#sorchaoperatorgone
  - alert: SorchaNetworkPeersMissing
    expr: |
      max by (namespace, network) (sorcha_operator_network_peers_wanted)
        - max by (namespace, network) (sorcha_operator_network_peers_ready) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A network has fewer peers than it should.
      description: >-
        Network {{ $labels.network }} in namespace {{ $labels.namespace }} has had too few ready peers for 15 minutes. Missing
        peers: {{ $value }}.
      runbook_url: docs/runbooks.md#sorchanetworkpeersmissing
  - alert: SorchaNetworkDegraded
    expr: |
      max by (namespace, network) (sorcha_operator_network_degraded) == 1
        unless on (namespace, network) sorcha:network_problems_muted{code=~"NetworkDegraded|ChangeStuck"}
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: A network needs intervention.
      description: >-
        The operator cannot make network {{ $labels.network }} in namespace {{ $labels.namespace }} match its manifest. See the
        Degraded condition for the reason.
      runbook_url: docs/runbooks.md#sorchanetworkdegraded
  - alert: SorchaNetworkPartnerNotLinked
    expr: |
      max by (namespace, network, partner) (sorcha_operator_network_partner_linked) == 0
        unless on (namespace, network) sorcha:network_problems_muted{code="PartnerNotLinked"}
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A network is cut off from a partner.
      description: >-
        No transactions pass between network {{ $labels.network }} in namespace {{ $labels.namespace }} and its partner
        {{ $labels.partner }}; its condition PartnersLinked says why.
      runbook_url: docs/runbooks.md#sorchanetworkpartnernotlinked
  - alert: SorchaNetworkNotBackedUp
    expr: |
      max by (namespace, network) (sorcha_operator_network_backed_up) == 0
        unless on (namespace, network) sorcha:network_problems_muted{code=~"BackupFails|BackupNotWhole"}
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A network's backup fails or is too old.
      description: >-
        Network {{ $labels.network }} in namespace {{ $labels.namespace }} has not been backed up for 15 minutes; its condition
        BackedUp says why.
      runbook_url: docs/runbooks.md#sorchanetworknotbackedup
  - alert: SorchaNetworkReconcileFails
    expr: max by (namespace, network) (sorcha_operator_network_failed_looks) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A network fails to reconcile.
      description: >-
        The operator's last {{ $value }} reconciles of network {{ $labels.network }} in namespace {{ $labels.namespace }} have
        failed.
      runbook_url: docs/runbooks.md#sorchanetworkreconcilefails
  - alert: SorchaNetworkAuthorityChangeStuck
    expr: |
      max by (namespace, network) (sorcha_operator_network_authority_changing) == 1
        unless on (namespace, network) sorcha:network_problems_muted{code="ChangeStuck"}
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: The rotation of a network's certificate authority is stuck.
      description: >-
        The certificate authority of network {{ $labels.network }} in namespace {{ $labels.namespace }} has been in rotation for
        an hour. A rotation normally takes minutes.
      runbook_url: docs/runbooks.md#sorchanetworkauthoritychangestuck
  - alert: SorchaNetworkAuthorityEnds
    expr: |
      max by (namespace, network) (sorcha_operator_network_authority_expiry_timestamp_seconds) - time() < 60 * 86400
        unless on (namespace, network) sorcha:network_problems_muted{code="AuthorityEnds"}
    labels: {severity: warning}
    annotations:
      summary: A network's certificate authority expires soon.
      description: >-
        The root that signs the certificates of network {{ $labels.network }} in namespace {{ $labels.namespace }}
        {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}.
      runbook_url: docs/runbooks.md#sorchanetworkauthorityends
  # As SorchaPeerProblem, for the operator's own problems and those of peers that Prometheus does not scrape.
  - alert: SorchaNetworkProblem
    expr: |
      max by (namespace, network, code) (
        sorcha_operator_network_problems{muted="false", code!="PeerAway"} > 0
        unless (sorcha_operator_network_problems{code=~"NetworkDegraded|ChangeStuck"}
          and on (namespace, network) ALERTS{alertname="SorchaNetworkDegraded", alertstate="firing"})
        unless (sorcha_operator_network_problems{code="PartnerNotLinked"}
          and on (namespace, network) ALERTS{alertname="SorchaNetworkPartnerNotLinked", alertstate="firing"})
        unless (sorcha_operator_network_problems{code=~"BackupFails|BackupNotWhole"}
          and on (namespace, network) ALERTS{alertname="SorchaNetworkNotBackedUp"})
        unless (sorcha_operator_network_problems{code="ChangeStuck"}
          and on (namespace, network) ALERTS{alertname="SorchaNetworkAuthorityChangeStuck"})
        unless (sorcha_operator_network_problems{code="AuthorityEnds"}
          and on (namespace, network) ALERTS{alertname="SorchaNetworkAuthorityEnds"})
        unless (sorcha_operator_network_problems{code="LocalProblem"} and on (namespace) sorcha_peer_problems{muted="false"} > 0)
        unless on (namespace, network, code)
          (sorcha_peer_problems{muted="false"} > 0) * on (job, instance) group_left (network) sorcha_peer_info)
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: The operator reports a problem that no other alert covers.
      description: >-
        Network {{ $labels.network }} in namespace {{ $labels.namespace }} has had the problem {{ $labels.code }} for 15 minutes.
        Run kubectl sorcha status for the next step.
      runbook_url: docs/runbooks.md#sorchanetworkproblem
- name: sorcha-bridges
  rules:
  - alert: SorchaRegisterFailed
    expr: max by (job, instance, register) (sorcha_bridge_register_failed) == 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: A Sorcha register is not shared.
      description: >-
        The bridge at {{ $labels.instance }} has been unable to share register {{ $labels.register }} for 10 minutes. Run
        sorcha-bridge status for the reason.
      runbook_url: docs/runbooks.md#sorcharegisterfailed
  - alert: SorchaRegisterTwoHomes
    expr: max by (job, instance, register) (sorcha_bridge_problems{code="TwoHomes", severity="error"}) > 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: Two installations seal the same Sorcha register.
      description: >-
        Register {{ $labels.register }} is sealed at the bridge {{ $labels.instance }}, and another installation claims to seal
        it too. Run sorcha-bridge status for the next step.
      runbook_url: docs/runbooks.md#sorcharegistertwohomes
  - alert: SorchaRegisterBehind
    expr: |
      min_over_time((max by (job, instance, register) (sorcha_bridge_register_behind_dockets))[15m:1m]) > 0
        and on (job, instance, register) last_over_time(sorcha_bridge_register_behind_dockets[15m] offset 15m)
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: A copy of a Sorcha register is behind.
      description: >-
        Register {{ $labels.register }} has been behind its home for 15 minutes at the bridge {{ $labels.instance }}, by
        {{ $value }} dockets or more.
      runbook_url: docs/runbooks.md#sorcharegisterbehind
  - alert: SorchaHomeUnheard
    expr: max by (job, instance, register) (sorcha_bridge_register_unheard) == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A copy of a Sorcha register has lost contact with its home installation.
      description: >-
        The bridge at {{ $labels.instance }} has not heard from the home installation of register {{ $labels.register }} for 5
        minutes, so its copy may be out of date.
      runbook_url: docs/runbooks.md#sorchahomeunheard
  - alert: SorchaSubmissionsWait
    expr: |
      min_over_time((max by (job, instance, register) (sorcha_bridge_submissions{state="sent"}))[15m:1m]) > 0
        and on (job, instance, register) last_over_time(sorcha_bridge_submissions{state="sent"}[15m] offset 15m)
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: Transactions do not reach the home of their register.
      description: >-
        For the last 15 minutes, at least {{ $value }} transactions submitted at the bridge {{ $labels.instance }} have been
        waiting for the home installation of register {{ $labels.register }}.
      runbook_url: docs/runbooks.md#sorchasubmissionswait
  - alert: SorchaBridgeProblem
    expr: |
      max by (job, instance, register, code) (sorcha_bridge_problems > 0)
        unless on (job, instance, register)
          ALERTS{alertname=~"SorchaRegisterFailed|SorchaRegisterTwoHomes|SorchaHomeUnheard", alertstate="firing"}
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A bridge reports a problem that no other alert covers.
      description: >-
        Register {{ $labels.register }} has had the problem {{ $labels.code }} for 15 minutes at the bridge {{ $labels.instance }}.
        Run sorcha-bridge status for the next step.
      runbook_url: docs/runbooks.md#sorchabridgeproblem
