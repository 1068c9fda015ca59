module sorcha.org/peer

go 1.27
