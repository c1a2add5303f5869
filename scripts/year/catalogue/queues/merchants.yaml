queue: merchants
lists: [terminated]
due: 3d
