model: champion
